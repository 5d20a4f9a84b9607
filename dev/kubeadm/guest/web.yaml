# Two web servers, and a Job that reaches them through cluster DNS and a Service. `run_pods` replaces STAMP.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: registry.example.com/busybox:1
          args: [echo STAMP > index.html; exec busybox httpd -f]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: fetch-STAMP}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: fetch
          image: registry.example.com/busybox:1
          args: [until busybox timeout 5 busybox wget -qO - http://web | busybox grep -x STAMP; do busybox sleep 2; done]
