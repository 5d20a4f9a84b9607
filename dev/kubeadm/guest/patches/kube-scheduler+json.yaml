# This probe runs every second, and its TLS handshake is slow under emulation.
- {op: remove, path: /spec/containers/0/readinessProbe}
