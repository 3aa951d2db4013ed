/** What a service may say; what it may not is in not-supported.ts. */
import { allRows } from "../../tables/spec-fields.ts";

/** Means nothing here, and nothing is lost without it. */
export const idleKeys: ReadonlySet<string> = new Set([
  // How `docker compose up` shows output, watches sources and picks services.
  ...["attach", "develop", "profiles"],
  // All ports are open within a namespace.
  "expose",
]);

/** Those whose values a manifest writes otherwise: each is read by the file with its subject. */
const translatedKeys = [
  ...["build", "cap_add", "cap_drop", "command", "configs", "container_name"],
  ...["cpus", "depends_on", "deploy", "devices", "dns", "dns_opt"],
  ...["dns_search", "domainname", "entrypoint", "env_file", "environment", "extra_hosts"],
  ...["healthcheck", "hostname", "image", "ipc", "labels", "links"],
  ...["logging", "mem_limit", "mem_reservation", "memswap_limit", "network_mode", "networks"],
  ...["pid", "pids_limit", "platform", "ports", "pre_stop", "pull_policy"],
  ...["restart", "scale", "secrets", "security_opt", "shm_size", "stop_grace_period"],
  ...["tmpfs", "ulimits", "volumes"],
];

export const takenKeys: readonly string[] = [
  ...translatedKeys,
  ...allRows.flatMap(({ compose }) => compose?.key ?? []),
].toSorted();
