apiVersion: v1
kind: Service
metadata:
  {{- include "varve.metadata" (list . "-client") | nindent 2 }}
spec:
  selector:
    {{- include "varve.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "varve.metadata" (list . "") | nindent 2 }}
spec:
  clusterIP: None
  # Readiness requires a quorum, so members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "varve.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
