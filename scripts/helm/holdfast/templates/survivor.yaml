{{- $backups := .Values.backups | default dict }}
{{- with $backups.survivor }}
{{- if not $backups.volume }}{{ fail "backups.survivor writes to backups.volume, which is empty" }}{{ end }}
# Makes a backup from the volume of one stopped node.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "holdfast.name" $ }}-survivor
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      {{- include "holdfast.pod" (dict "root" $ "component" "node" "values" $.Values.nodes) | nindent 6 }}
      containers:
        - name: save
          {{- include "holdfast.image" $ | nindent 10 }}
          args: [snapshot, save, /var/backups/holdfast/survivor.backup, --data-dir, /var/lib/holdfast/node]
          resources: {{- toYaml $.Values.nodes.resources | nindent 12 }}
          securityContext: {{- include "holdfast.container-security" $ | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/holdfast, readOnly: true }
            - { name: backups, mountPath: /var/backups/holdfast }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-{{ . }} }
        - {{- merge (dict "name" "backups") $backups.volume | toYaml | nindent 10 }}
{{- end }}
