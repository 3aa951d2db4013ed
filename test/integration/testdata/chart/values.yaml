greeting: hello
replicas: 2
extra: true
hookExitCode: 0
