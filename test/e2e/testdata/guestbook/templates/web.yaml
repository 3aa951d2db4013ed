apiVersion: v1
kind: Secret
metadata: {name: web}
data: {GREETING: {{ b64enc .Values.greeting | quote }} }
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data:
  index.cgi: |
    #!/bin/sh
    {{- if .Values.database }}
    insert="INSERT INTO visits (query) VALUES (:'query')"
    if ! error=$(echo "$insert" | psql -h db -U postgres -q -v ON_ERROR_STOP=1 -v query="$QUERY_STRING" 2>&1); then
      printf 'Status: 500 Failed\r\n\r\n%s' "$error"
      exit
    fi
    {{- end }}
    printf 'Content-Type: text/plain\r\n\r\n%s' "$GREETING $VERSION"
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports:
    - port: 8080
      targetPort: http
  {{- with .Values.nodePort }}
      nodePort: {{ . }}
  type: NodePort
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  progressDeadlineSeconds: {{ .Values.progressDeadlineSeconds }}
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations: {checksum/secret: {{ sha256sum .Values.greeting | quote }} }
    spec:
      containers:
        - name: web
          image: {{ .Values.image }}
          command: [sh, -ec]
          args:
            - |
              [ -s /state/first ] || busybox date +%s > /state/first
              [ $((`busybox date +%s` - `cat /state/first`)) -ge {{ .Values.crashSeconds }} ]
              {{ .Values.prelude }}
              httpd -f -p 80 -h /www &
              wait
          envFrom: [{secretRef: {name: web}}]
          env:
            - {name: VERSION, value: {{ quote .Values.version }} }
            {{- if .Values.database }}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
            {{- end }}
          ports: [{name: http, containerPort: 80}]
          readinessProbe: {tcpSocket: {port: http}, periodSeconds: 1}
          volumeMounts:
            - {name: scripts, mountPath: /www/cgi-bin}
            - {name: state, mountPath: /state}
      volumes:
        - {name: scripts, configMap: {name: web, defaultMode: 0755}}
        - {name: state, emptyDir: {}}
{{- with .Values.host }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
    - host: {{ . }}
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]
{{- end }}
