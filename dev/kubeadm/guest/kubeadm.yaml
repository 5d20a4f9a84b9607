# etcd's flags and probes are kubeadm's defaults.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
patches: {directory: /test/patches}
nodeRegistration:
  taints: []
  ignorePreflightErrors: [NumCPU]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: VERSION
networking: {podSubnet: 10.244.0.0/24}
dns: {imageTag: v1.12.2}
etcd:
  local: {imageTag: 3.6.17-0}
# Garbage collection is slow under emulation. So are the restarts that a lost leader election would cause.
apiServer:
  extraEnvs: [{name: GOGC, value: "400"}]
controllerManager:
  extraEnvs: [{name: GOGC, value: "400"}]
  extraArgs: [{name: leader-elect, value: "false"}]
scheduler:
  extraArgs: [{name: leader-elect, value: "false"}]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# The guest has no systemd.
cgroupDriver: cgroupfs
