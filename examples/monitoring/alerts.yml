# Prometheus alerts for a fleet. They expect a scrape job named "muster", with the node's name in the "instance" label.
# A deployment's leader exports its metrics, so the series move to another node on failover. The 1m windows bridge that gap.
groups:
  - name: muster
    rules:
      - alert: MusterMachineDead
        # Fires when other nodes report a node as dead. If Prometheus can still scrape it, MusterMachineCutOff fires instead.
        # The fleet drops a node that has been dead for an hour. If it was a scrape target, the alert keeps firing for a day, with the value 2.
        expr: |
          (
            max by (instance) (label_replace(max by (member) (muster_member_dead unless on (member) muster_member_rebooting), "instance", "$1", "member", "(.+)"))
            or 2 * max by (instance) (
              ALERTS{alertname="MusterMachineDead"}
                and ALERTS{alertname="MusterMachineDead"} offset 55m
                unless ALERTS{alertname="MusterMachineDead"} offset 1d
            ) and on (instance) (up{job="muster"} offset 55m or ALERTS{alertname="MusterMachineDead"} offset 65m)
          ) unless on (instance) up{job="muster"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          description: |-
            {{ range printf "group by (health, namespace, deployment) (muster_deployment_health{cause=%q})" (print "node:" $labels.instance) | query | sortByLabel "health" -}}
            {{ .Labels.health }}: {{ .Labels.namespace }}/{{ .Labels.deployment }}
            {{ end }}
          summary: "{{ $labels.instance }} is dead. Start it, or {{ if eq $value 2.0 }}silence this alert and remove the node by its ID: muster node forget ID{{ else }}remove it from the fleet: muster node forget {{ $labels.instance }}{{ end }}"
      - alert: MusterMachineCutOff
        expr: |
          max by (instance) (label_replace(max by (member) (muster_member_dead), "instance", "$1", "member", "(.+)"))
            and on (instance) up{job="muster"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is running, but other nodes consider it dead. Run on that node: muster doctor"
      - alert: MusterMachineNotScraped
        expr: |
          max by (instance) (up{job="muster"}) == 0
            unless on (instance) label_replace(max by (member) (muster_member_dead), "instance", "$1", "member", "(.+)")
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped by Prometheus. Check its status: muster nodes"
      - alert: MusterDiskNearlyFull
        # The agent has already waited before it sets a warning. The 5m windows bridge a restart of the agent.
        expr: max by (instance) (max_over_time(muster_machine_warning{kind=~"space|inodes"}[5m]))
        labels: { severity: warning }
        annotations:
          summary: "A disk of {{ $labels.instance }} is nearly full. Delete files, or run on that node: muster image prune"
      - alert: MusterMachineSaturated
        expr: max by (instance, kind) (max_over_time(muster_machine_warning{kind=~"cpu|memory|io"}[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is saturated ({{ $labels.kind }}). Find its busiest replicas: muster stats -A"
      - alert: MusterNoMachines
        expr: absent(up{job="muster"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no nodes to scrape. Start the agents with: muster up --metrics-listen '[::]:9440'"
      - alert: MusterDeploymentNeedsPerson
        expr: max by (namespace, deployment, kind) (max_over_time(muster_deployment_troubles{needs="person"}[1m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} needs manual intervention ({{ $labels.kind }}): muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterJobFailed
        expr: |
          max by (namespace, deployment) (max_over_time(muster_job_last_failure_timestamp_seconds[1m]))
            > max by (namespace, deployment) (max_over_time(muster_job_last_success_timestamp_seconds[1m]))
            and min by (namespace, deployment) (min_over_time(muster_deployment_well[1m])) == 0
        labels: { severity: warning }
        annotations:
          summary: "The last run of {{ $labels.namespace }}/{{ $labels.deployment }} failed: muster runs {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterJobMissed
        expr: max by (namespace, deployment) (max_over_time(muster_deployment_troubles{kind=~"run-missed|run-overdue"}[1m]))
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} has not succeeded since it was due: muster runs {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterProblemReported
        expr: max by (namespace, deployment, id) (max_over_time(muster_deployment_reported_problem[1m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} reports a problem ({{ $labels.id }}): muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterBackupOverdue
        # A single failed attempt fires MusterProblemReported.
        expr: max by (namespace, deployment, data) (muster_program_backup_overdue_timestamp_seconds) < time()
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The backup of {{ $labels.data }} is overdue: muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterBackupsEnded
        expr: |
          max by (namespace, deployment) (muster_backups_expected) == 1
            unless on (namespace, deployment) muster_deployment_declared
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "The add-on {{ $labels.namespace }}/{{ $labels.deployment }} was deleted, so its backups have ended: muster ps -n {{ $labels.namespace }}"
      - alert: MusterCertificateExpiring
        # Renewal is due at the latest when a quarter of the lifetime is left, so a threshold of a sixth also suits short-lived certificates.
        expr: |
          min by (host) (
            muster_program_certificate_expiry_timestamp_seconds{namespace="muster", deployment="entrance"} - time()
              < clamp_max((muster_program_certificate_expiry_timestamp_seconds - muster_program_certificate_start_timestamp_seconds) / 6, 14 * 86400)
          )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.host }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}: muster ingress '{{ $labels.host }}'"
      - alert: MusterDeploymentDown
        expr: |
          max by (namespace, deployment) (max_over_time(muster_deployment_health{health="down"}[1m]))
            unless on (namespace, deployment) max_over_time(muster_deployment_running_replicas[1m]) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          # The cause is not a label, because a changed label would resolve the alert.
          cause: '{{ with printf "muster_deployment_health{namespace=%q,deployment=%q}" $labels.namespace $labels.deployment | query }}{{ first . | label "cause" }}{{ end }}'
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} is down, because no replica is ready: muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterRequestsFailing
        # The agent has already waited before it sets the problem. The window bridges a change of the leader.
        expr: max by (namespace, deployment) (max_over_time(muster_deployment_troubles{kind="requests-failing"}[1m]))
        labels: { severity: critical }
        annotations:
          summary: "Requests to {{ $labels.namespace }}/{{ $labels.deployment }} keep failing: muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterDependencyMissing
        # Only the dependency's own series show whether it is deleted or stopped. A job has no replicas between its runs.
        expr: |
          max by (namespace, deployment, dependency) (max_over_time(muster_deployment_dependency[1m]))
            unless on (dependency) label_join(
              (muster_deployment_declared or muster_deployment_desired_replicas) unless on (namespace, deployment) (
                muster_deployment_desired_replicas == 0 unless on (namespace, deployment) muster_job_last_success_timestamp_seconds
              ), "dependency", "/", "namespace", "deployment"
            )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} needs {{ $labels.dependency }}, which is deleted or stopped: muster ps -n {{ $labels.namespace }}"
      - alert: MusterDeploymentUnwell
        # A single restart or limit hit counts as a problem for at most ten minutes. This alert is suppressed if a more specific one fires.
        expr: |
          min by (namespace, deployment) (min_over_time(muster_deployment_well[1m])) == 0
            unless on (namespace, deployment)
              ALERTS{alertstate="firing", alertname=~"MusterDeployment(NeedsPerson|Down|NoSteward)|MusterCrashLoop|MusterRequestsFailing|MusterJob(Failed|Missed)"}
            unless on (namespace, deployment) (
              (max_over_time(muster_deployment_reported_problem[1m]) or max_over_time(muster_deployment_troubles{kind="one-copy"}[1m]))
                unless on (namespace, deployment) max_over_time(muster_deployment_troubles{kind!~"reported|one-copy", needs!="time"}[1m])
            )
        for: 15m
        labels: { severity: warning }
        annotations:
          cause: '{{ with printf "muster_deployment_health{namespace=%q,deployment=%q}" $labels.namespace $labels.deployment | query }}{{ first . | label "cause" }}{{ end }}'
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} has been at risk for 15 minutes: muster events {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterDeploymentNoSteward
        expr: max by (namespace, deployment) (max_over_time(muster_deployment_troubles{kind="no-steward"}[1m]))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} has no leader, so it cannot replace replicas or be updated: muster cohort show {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterDeploymentUntold
        expr: |
          max by (namespace, deployment) (muster_deployment_declared)
            unless on (namespace, deployment) muster_deployment_well
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "No scraped node exports the health of {{ $labels.namespace }}/{{ $labels.deployment }}: muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterStoreNoLeader
        expr: max by (namespace, store) (muster_value_store_has_leader) == 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "The store {{ $labels.namespace }}/{{ $labels.store }} has no leader, so reads, writes and locks fail: muster store ls {{ $labels.namespace }}/{{ $labels.store }}"
      - alert: MusterStoreTooFewVoters
        expr: max by (namespace, store) (muster_value_store_missing_voters) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "The store {{ $labels.namespace }}/{{ $labels.store }} has too few voters, so the loss of one machine can stop it: muster store ls"
      - alert: MusterOneCurrentCopy
        # The short resync after each start of a replica has needs="time".
        expr: max by (namespace, deployment) (max_over_time(muster_deployment_troubles{kind="one-copy", needs="attention"}[1m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.namespace }}/{{ $labels.deployment }} is current on only one machine: muster inspect {{ $labels.namespace }}/{{ $labels.deployment }}"
      - alert: MusterVolumeNearlyFull
        expr: max by (namespace, deployment) (max_over_time(muster_volume_used_bytes[1m]) / max_over_time(muster_volume_size_bytes[1m])) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The volumes of {{ $labels.namespace }}/{{ $labels.deployment }} are {{ $value | humanizePercentage }} full. Raise its storage, or delete files: muster volume ls -n {{ $labels.namespace }}"
      - alert: MusterCrashLoop
        # The second condition excludes restarts that a user requested or that follow a power failure.
        expr: |
          max by (namespace, deployment) (increase(muster_container_restarts_total[30m])) >= 3
            and on (namespace, deployment) max_over_time(muster_deployment_troubles{kind=~"backoff|restarted"}[1m])
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} is in a crash loop: muster logs {{ $labels.namespace }}/{{ $labels.deployment }} --previous"
      - alert: MusterMemoryNearLimit
        # A sleeping deployment is excluded, because the memory of a frozen replica cannot grow.
        expr: |
          max by (namespace, deployment, container) (
            avg_over_time(muster_container_memory_bytes[5m]) / muster_container_memory_limit_bytes
          ) > 0.9
            unless on (namespace, deployment) (muster_deployment_sleeping_replicas > 0) == muster_deployment_running_replicas
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.deployment }} uses {{ $value | humanizePercentage }} of its memory limit: muster stats {{ $labels.namespace }}/{{ $labels.deployment }}"
