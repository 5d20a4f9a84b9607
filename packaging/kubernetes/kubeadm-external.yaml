# For `kubeadm init --config`: a control plane that uses a Varve cluster as its external etcd.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  external:
    endpoints:
      - https://10.0.0.1:2379
      - https://10.0.0.2:2379
      - https://10.0.0.3:2379
    caFile: /etc/kubernetes/pki/varve/ca.crt
    certFile: /etc/kubernetes/pki/varve/apiserver.crt
    keyFile: /etc/kubernetes/pki/varve/apiserver.key
