# The default would leave no room for the chart on the guest's only CPU.
- {op: replace, path: /spec/containers/0/resources/requests/cpu, value: 10m}
