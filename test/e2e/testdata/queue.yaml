# Three ordered pods. At each start, a pod reports its version and the ID in its volume to the lab's switch.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue}
spec:
  replicas: 3
  selector: {matchLabels: {app: queue}}
  template:
    metadata: {labels: {app: queue}}
    spec:
      containers:
        - name: member
          image: busybox:1.37
          env: [{name: VERSION, value: "1"}]
          command: [sh, -ec]
          args:
            - |
              trap 'exit 0' TERM
              [ -s /data/id ] || { cat /proc/sys/kernel/random/uuid > /data/id; sync /data/id /data; }
              echo "$HOSTNAME $VERSION `cat /data/id`" | nc 10.99.255.254 9001
              sleep 2
              httpd -f -p 80 -h /data & wait
          readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 2}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Mi}}
