# See docs/guide/src/helm.md for the procedures that use these values.

# For a parent chart's `condition`.
enabled: true
# The prefix of all names, called NAME below. It may be a template, such as "{{ .Release.Name }}-store".
# Fixed at installation. Default: the release name.
fullnameOverride: ""

# The number of members that create the cluster: 1, 3 or 5. Fixed at installation.
members: 3
# Set this on a running cluster to change its size. Remove members before you lower it. Default: `members`.
replicas: null
# Makes the cluster ID unique. Set a new value for each restore. Default: NAMESPACE/NAME.
clusterToken: ""
clusterDomain: cluster.local
# How long cluster DNS may return a pod's old address. A new pod becomes ready 10 seconds after that. 0 disables the delay.
dnsCacheSeconds: 30
# How long a member may take to become ready. After that it is restarted, and a join or repair starts over.
startupTimeoutSeconds: 21600
# RollingUpdate, or OnDelete to replace the pods yourself.
updateStrategy: RollingUpdate

image:
  # Required: your build of the non-root image in packaging/Dockerfile.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # For example, [{name: registry}].
  pullSecrets: []

tls:
  # generated, cert-manager, existing or none. TLS cannot be turned on or off after installation.
  source: generated
  # Require client certificates. Peers always need them.
  clientCertAuth: true
  # Validity period of the member and root certificates.
  days: 365
  # For `generated`: names of the CAs to create and trust. The first one signs.
  cas: [initial]
  # For `cert-manager`: for example, {name: my-ca, kind: ClusterIssuer}.
  issuerRef: {}
  # A ConfigMap whose ca.crt is trusted instead of the one in the member Secret.
  caConfigMap: ""

auth:
  # Create the root user and enable authentication. Changing this to false does not disable it.
  enabled: true
  # A Secret with the key `password`. Default: a random password in NAME-root-password.
  existingSecret: ""

# Fixed at installation. To grow the volumes, edit their claims.
storage:
  size: 8Gi
  # Default: the cluster's default StorageClass.
  className: ""

archive:
  # For example, s3://bucket/prefix. Empty disables the archive.
  url: ""
  keep: 7d
  lag: 5s
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  credentialsSecret: ""
  # A Secret whose key `key` is a file from `varveutl archive keygen`.
  keySecret: ""

# Arguments of a varveutl restore command. While set, the chart fills new volumes and starts no members.
restore: []

monitoring:
  # These two need the Prometheus Operator. The rules cover every scraped cluster, so enable them in only one release.
  podMonitor: false
  prometheusRule: false
  # Labels by which Prometheus selects them.
  labels: {}
  # A ConfigMap with the label grafana_dashboard.
  dashboard: false

# History to retain. "0" disables auto-compaction.
autoCompactionRetention: 1h
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 100m, memory: 128Mi}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
# By default, the scheduler prefers separate nodes and zones but does not require them.
affinity: {}
