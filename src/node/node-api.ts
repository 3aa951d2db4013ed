/**
 * What a running node offers its edges (HTTP API, and through it CLI and everything else). Any node
 * answers any call: what concerns another node or another node's cohort is passed on in here, so
 * edges never route.
 */
import type { AccessApi } from "../api/access.ts";
import type { ConfigsApi } from "../api/configs.ts";
import type { ContainersApi } from "../api/containers.ts";
import type { DeploymentsApi } from "../api/deployments.ts";
import type { FleetApi } from "../api/fleet.ts";
import type { ImagesApi } from "../api/images.ts";
import type { NamespacesApi, QuotasApi } from "../api/namespaces.ts";
import type { NetworkApi } from "../api/network.ts";
import type { StoresApi } from "../api/stores.ts";
import type { VolumesApi, MovesApi } from "../api/volumes.ts";
import type { WatchApi } from "../api/watch.ts";
import type { ProgramsApi } from "./promises/api-sockets.ts";
import type { ProgramGauges } from "./metrics/program-gauges.ts";
import type { ProblemLeases } from "./promises/problem-leases.ts";

export interface NodeApi {
  readonly watch: WatchApi;
  readonly deployments: DeploymentsApi;
  readonly fleet: FleetApi;
  readonly containers: ContainersApi;
  readonly network: NetworkApi;
  readonly quotas: QuotasApi;
  readonly configs: ConfigsApi;
  readonly moves: MovesApi;
  readonly namespaces: NamespacesApi;
  readonly access: AccessApi;
  readonly stores: StoresApi;
  readonly programs: ProgramsApi;
  readonly problems: Pick<ProblemLeases, "report">;
  readonly gauges: Pick<ProgramGauges, "report">;
  /** Of the node that answers. */
  readonly images: ImagesApi;
  /** Of the node that answers. */
  readonly volumes: VolumesApi;
}
