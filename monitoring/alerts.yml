# Prometheus rules for the metrics of `etcdha exporter`. See docs/guides/monitoring.md.
groups:
  - name: etcdha
    rules:
      - alert: EtcdhaCritical
        expr: etcdha_findings{danger="critical"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has a critical finding in {{ $labels.area }}"
          description: "Run: etcdha doctor"
      - alert: EtcdhaAlarm
        expr: etcdha_member_alarms > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has stopped all writes to {{ $labels.cluster }}"
          description: "Run: etcdha status"
      - alert: EtcdhaMemberDown
        expr: etcdha_member_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is down"
          description: "Run: etcdha status"
      - alert: EtcdhaApiserverDown
        expr: etcdha_apiserver_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The apiserver of {{ $labels.node }} is not ready"
          description: "Run: etcdha status"
      - alert: EtcdhaCertificatesExpire
        expr: min by (cluster) (etcdha_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.cluster }} has less than a week left"
          description: "Run: etcdha certs check"
      - alert: EtcdhaDatabaseNearlyFull
        expr: etcdha_member_database_bytes / etcdha_member_quota_bytes > 0.9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has used {{ $value | humanizePercentage }} of its quota"
          description: "Run: etcdha doctor"
      - alert: EtcdhaFollowerLags
        expr: etcdha_backup_unsaved_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup on {{ $labels.node }} lags by {{ $value | humanizeDuration }}"
          description: "Run: etcdha status"
      - alert: EtcdhaWarning
        expr: etcdha_findings{danger="warning"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has a warning in {{ $labels.area }}"
          description: "Run: etcdha doctor"
      - alert: EtcdhaExporterSilent
        expr: >-
          time() - max_over_time(etcdha_check_timestamp_seconds[1d]) > 900
          or absent(etcdha_check_timestamp_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "etcdha exporter has no recent result"
          description: "Run: journalctl -u etcdha-exporter"
