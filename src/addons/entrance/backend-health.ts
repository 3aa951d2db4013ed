/** The proxy's view of each replica of a site. */
import type { BackendStatus, NameStatus } from "../../model/entrance/status.ts";
import type { ServerState } from "./haproxy/master.ts";
import type { Backend } from "./wanted.ts";

/** Keeps the status small for a deployment with many hosts and replicas. */
const listedMax = 64;

export interface SiteHealth {
  readonly backend: Backend;
  readonly replicas: readonly BackendStatus[];
}

/** `homes` has the name of the worker's backend for each wanted one. A replica that the worker lacks yet is `unchecked`. */
export function healthOf(
  backends: readonly Backend[],
  homes: ReadonlyMap<string, string>,
  servers: readonly ServerState[],
): readonly SiteHealth[] {
  const checks = new Map(servers.map(({ backend, name, check }) => [`${backend}/${name}`, check]));
  return backends.map((backend) => ({
    backend,
    replicas: backend.servers.map(({ name, replica }) => ({
      ...replica,
      ...(checks.get(`${homes.get(backend.name)}/${name}`) ?? { state: "unchecked" }),
    })),
  }));
}

/** Returns the fields of a name's status. Replicas that are down come first. */
export function backendFields(health: SiteHealth | undefined): Pick<NameStatus, "down" | "backends"> {
  if (health === undefined || health.replicas.length === 0) return {};
  const { down = [], other = [] } = Object.groupBy(health.replicas, ({ state }) =>
    state === "down" ? "down" : "other",
  );
  return { down: down.length, backends: [...down, ...other].slice(0, listedMax) };
}
