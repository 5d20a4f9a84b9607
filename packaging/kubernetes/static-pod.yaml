# Replaces /etc/kubernetes/manifests/etcd.yaml on a kubeadm control plane node, keeping its certificates and data.
# Copy NODE_NAME and NODE_ADDRESS from the old manifest.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://NODE_ADDRESS:2379
  labels:
    component: etcd
    tier: control-plane
spec:
  hostNetwork: true
  priority: 2000001000
  priorityClassName: system-node-critical
  securityContext:
    # The directories on the node belong to root.
    runAsUser: 0
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: etcd
      image: varve:0.5.0
      args:
        - --name=NODE_NAME
        - --data-dir=/var/lib/etcd
        - --advertise-client-urls=https://NODE_ADDRESS:2379
        - --listen-client-urls=https://127.0.0.1:2379,https://NODE_ADDRESS:2379
        - --initial-advertise-peer-urls=https://NODE_ADDRESS:2380
        - --listen-peer-urls=https://NODE_ADDRESS:2380
        - --initial-cluster=NODE_NAME=https://NODE_ADDRESS:2380
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --client-cert-auth=true
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-client-cert-auth=true
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --watch-progress-notify-interval=5s
      ports:
        - name: probe-port
          containerPort: 2381
      startupProbe:
        httpGet:
          host: 127.0.0.1
          path: /readyz
          port: probe-port
        periodSeconds: 10
        timeoutSeconds: 15
        # 6 hours, because a restart makes a large member start its join or repair over.
        failureThreshold: 2160
      readinessProbe:
        httpGet:
          host: 127.0.0.1
          path: /readyz
          port: probe-port
        timeoutSeconds: 15
      livenessProbe:
        httpGet:
          host: 127.0.0.1
          path: /livez
          port: probe-port
        timeoutSeconds: 15
        failureThreshold: 8
      resources:
        requests:
          cpu: 100m
          memory: 100Mi
      volumeMounts:
        - name: data
          mountPath: /var/lib/etcd
        - name: certificates
          mountPath: /etc/kubernetes/pki/etcd
          readOnly: true
  volumes:
    - name: data
      hostPath:
        path: /var/lib/etcd
        type: DirectoryOrCreate
    - name: certificates
      hostPath:
        path: /etc/kubernetes/pki/etcd
        type: Directory
