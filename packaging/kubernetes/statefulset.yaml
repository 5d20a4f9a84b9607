# A three-member Varve cluster for applications: kubectl apply -f packaging/kubernetes/statefulset.yaml
# Clients connect to varve-client:2379 in this namespace, without TLS. See docs/guide/src/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: varve-client
  labels:
    app.kubernetes.io/name: varve
spec:
  selector:
    app.kubernetes.io/name: varve
  ports:
    - name: client
      port: 2379
---
# Publishes DNS names before the pods are ready, because readiness requires a quorum.
apiVersion: v1
kind: Service
metadata:
  name: varve
  labels:
    app.kubernetes.io/name: varve
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: varve
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
---
# Evict one member at a time to keep quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: varve
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: varve
  labels:
    app.kubernetes.io/name: varve
spec:
  serviceName: varve
  replicas: 3
  # Start all pods together, because the first cannot become ready without a quorum.
  podManagementPolicy: Parallel
  # A rolling update would stop a second member while one is down. Evict the pods instead, as the guide describes.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null
  selector:
    matchLabels:
      app.kubernetes.io/name: varve
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
    spec:
      # Service environment variables could be mistaken for configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # The default policy changes the database's ctime at each mount, which invalidates db.freelist and slows startup.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: varve
      containers:
        - name: varve
          image: varve:0.5.0
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/varve/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).varve:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD_NAME).varve:2380
            - --initial-cluster=varve-0=http://varve-0.varve:2380,varve-1=http://varve-1.varve:2380,varve-2=http://varve-2.varve:2380
            - --initial-cluster-token=varve
            # A pod that lost its volume or WAL returns as a new member.
            - --auto-rejoin
            - --auto-compaction-retention=1h
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
          # Allow ten minutes to open a large database or receive a snapshot.
          startupProbe:
            httpGet:
              path: /readyz
              port: client
            periodSeconds: 2
            # 6 hours, because a restart makes a large member start its join or repair over.
            failureThreshold: 10800
          readinessProbe:
            httpGet:
              path: /readyz
              port: client
            # Peers dial the pod's old address until DNS caches expire (30 s), so no other member may stop before that.
            initialDelaySeconds: 40
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet:
              path: /livez
              port: client
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/varve
            # The tools keep temporary copies here.
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
