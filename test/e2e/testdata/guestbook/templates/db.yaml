{{- if .Values.database }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  # The password is generated once, and read back in every upgrade.
  password: {{ lookup "v1" "Secret" .Release.Namespace "db" | dig "data" "password" (randAlphaNum 16 | b64enc) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db}
spec:
  storageClassName: {{ .Values.storageClass }}
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 256Mi}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  selector: {app: db}
  ports: [{port: 5432}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 5432}]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 999, fsGroup: 999}
      initContainers:
        - name: initdb
          image: {{ .Values.image }}
          command: [sh, -ec]
          args:
            - |
              # fsGroup makes the directory group-writable, which PostgreSQL refuses.
              [ ! -e /data/db ] || exec chmod 700 /data/db
              initdb --auth=trust --no-locale --no-sync --pwfile=/login/password /data/db
              echo 'host all all all scram-sha-256' >> /data/db/pg_hba.conf
              echo 'CREATE TABLE visits (id serial, query text)' | postgres --single -D /data/db postgres
              sync -f /data
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: login, mountPath: /login}
      containers:
        - name: postgres
          image: {{ .Values.image }}
          command: [postgresql-serve, -c, listen_addresses=0.0.0.0]
          readinessProbe: {exec: {command: [psql, -c, SELECT 1]}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: db}}
        - {name: login, secret: {secretName: db}}
{{- end }}
