# Prometheus alert rules for Midge. They use the results of the checks that `midge doctor` and the dashboard show, so either of
# those names the affected streams and consumers. The table in src/monitor/diagnosis/checks.ts names each check's rule.
# Test changes with `bun run test test/architecture/checks.test.ts` and `bun test/compare/promtool.ts`.
groups:
  - name: midge
    rules:
      # Covers a standalone server, and a cluster whose servers are all down. Adapt the job name to your scrape configuration.
      - alert: MidgeScrapeFailing
        expr: up{job="midge"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the monitoring port does not respond"
          description: Restart the server, or restore its network.

      - alert: MidgeServerDown
        expr: min by (job, peer) (midge_peer_up) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.peer }}: the server is down"
          description: Restart it or restore its network. If it is permanently lost, replace or remove it.

      - alert: MidgeMissingLink
        expr: sum by (job, server_id) (midge_diagnostics{check="missing_link"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: a route or gateway to a running server is missing"
          description: Messages to that peer are lost. Check the firewall and the peer's advertised address.

      - alert: MidgeHubDisconnected
        expr: sum by (job, server_id) (midge_diagnostics{check="hub_disconnected"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: the leaf node is not connected to its hub"
          description: No messages pass between them. Check the hub, the network and the remote's credentials.

      # A rejection is reported for a minute, so this rule and the next one look back in time instead of waiting.
      - alert: MidgeLimitReached
        expr: sum by (job, server_id, check) (max_over_time(midge_diagnostics{check=~".+_rejected|file_descriptors",severity="error"}[5m])) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: an exhausted resource rejects clients ({{ $labels.check }})"
          description: Run midge doctor, or search the server log, to find the limit. Raise it, or free the resource.

      - alert: MidgeClientsRejected
        expr: sum by (job, server_id, check) (max_over_time(midge_diagnostics{check=~".+_rejected|access_denied",severity="warning"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: clients keep exceeding their limits or permissions ({{ $labels.check }})"
          description: Run midge doctor, or search the server log, to find the clients.

      - alert: MidgeStreamWithoutQuorum
        expr: sum by (job, server_id) (midge_diagnostics{check="stream_no_quorum"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: streams have no quorum or no leader"
          description: They cannot accept messages. Start the servers of their replicas.

      - alert: MidgeReplicaDamaged
        expr: sum by (job, server_id) (midge_diagnostics{check="replica_damaged"}) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: replicas are damaged or cannot be written"
          description: Check the disk. The server log names the files.

      - alert: MidgeReplicaBehind
        expr: sum by (job, server_id) (midge_diagnostics{check=~"replica_lagging|replica_down"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: replicas are lagging or unreachable"
          description: Do not stop another server until they have caught up. Check their disk and network.

      # With an unreliable object store, failed and late uploads alternate, so the check is not a label.
      - alert: MidgeTieredStorageStalled
        expr: sum by (job, server_id) (midge_diagnostics{check=~"tier_unavailable|tier_limit|tier_lagging|tier_ignored"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.server_id }}: tiered storage is failing or behind
            {{- range printf "sum by (check) (midge_diagnostics{job=%q,server_id=%q,check=~'tier_(unavailable|limit|lagging|ignored)'}) > 0" $labels.job $labels.server_id | query | sortByLabel "check" }} ({{ .Labels.check }}){{ end }}
          description: The local disk fills up, and consumers of old messages may wait. Check the object store and max_remote_bytes.

      - alert: MidgeRemoteObjectDamaged
        expr: sum by (job, server_id) (midge_diagnostics{check="tier_damaged"}) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: objects of tiered streams are missing or corrupt"
          description: Run midge doctor to find them, and restore them from a version or a copy of the bucket.

      - alert: MidgeTieredStreamForked
        expr: sum by (job, server_id) (midge_diagnostics{check="tier_forked"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: the bucket has another history of a tiered stream"
          description: Run midge doctor to find the other copy. Restore it, or release it if it is not needed.

      - alert: MidgeConsumerStuck
        expr: sum by (job, server_id) (midge_diagnostics{check=~"consumer_stalled|consumer_idle|consumer_offline|keys_blocked|key_stuck|key_order_limit|message_too_large"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: consumers make no progress"
          description: Make sure that their clients are running and acknowledge messages.

      - alert: MidgeConsumerBlockedByRetries
        expr: sum by (job, server_id) (midge_diagnostics{check="retries_block_consumer"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: delayed retries fill max_ack_pending, so other messages wait"
          description: Run midge doctor to find the consumers. Raise max_ack_pending, or limit the retries.

      # Only the meta leader reports this check, so the rule must outlast a change of leader.
      - alert: MidgeReplicasShareHost
        expr: sum by (job) (midge_diagnostics{check="replicas_share_host"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Replicas of a stream share one host, although other hosts have room
          description: Run midge doctor to find the streams, and move one replica of each.

      # The check reports the last hour, so this rule does not wait.
      - alert: MidgeConsumerMissedMessages
        expr: sum by (job, server_id) (midge_diagnostics{check="consumer_missed"}) > 0
        for: 0s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: stream limits have removed messages that consumers had not finished"
          description: Run midge doctor to find the consumers and the limit. Add workers, raise the limit, or set the discard policy to new.

      - alert: MidgeConsumerNearLimit
        expr: sum by (job, server_id) (midge_diagnostics{check="consumer_near_limit"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: consumers are so far behind that stream limits may soon remove their messages"
          description: Run midge doctor to find the consumers and the limit. Add workers, or raise the limit.

      # The summary looks up the kind of work. As a label, each change of it would end the alert and restart the wait.
      - alert: MidgeServerSaturated
        expr: sum by (job, server_id) (midge_diagnostics{check="server_saturated"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.server_id }}: the event loop is saturated
            {{- range printf "topk(1, rate(midge_busy_seconds_total{job=%q,server_id=%q}[5m]))" $labels.job $labels.server_id | query }}, mostly by {{ .Labels.kind }}{{ end }}
          description: All clients are delayed. Run midge top to find the account, connection and stream.

      - alert: MidgeReloadFailed
        expr: sum by (job, server_id) (midge_diagnostics{check="reload_failed"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: the last reload was rejected"
          description: The running configuration is not the one in the file, and a restart may fail. The server log has the reason.

      - alert: MidgeCertificateExpiring
        expr: sum by (job, server_id) (midge_diagnostics{check="certificate"}) > 0
        for: 0s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: a certificate has expired, or expires within 14 days"
          description: Replace the file with a renewed certificate. The server loads it within a minute.

      - alert: MidgeUnhealthy
        expr: sum by (job, server_id) (midge_diagnostics{check="health"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.server_id }}: the health check fails, for example without a meta leader"
          description: Check /healthz?details=1 and the server log.

      # Covers every other check, except two that are common on healthy servers.
      - alert: MidgeOtherFinding
        expr: sum by (job, server_id, check) (midge_diagnostics{check!~"server_down|server_saturated|reload_failed|retries_block_consumer|replicas_share_host|missing_link|stream_no_quorum|replica_damaged|replica_lagging|replica_down|consumer_stalled|consumer_idle|consumer_offline|consumer_missed|consumer_near_limit|keys_blocked|key_stuck|key_order_limit|message_too_large|tier_.+|certificate|health|hub_disconnected|.+_rejected|file_descriptors|access_denied|slow_consumers|consumer_redelivering"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.server_id }}: the check {{ $labels.check }} has findings"
          description: Run midge doctor with the server's monitoring URL, or open its dashboard.
