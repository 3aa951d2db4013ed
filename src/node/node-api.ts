/**
 * The interface that a running node offers to the HTTP API, and through it to the CLI and other clients. Any
 * node serves any call and forwards it to another node or cohort if needed, so callers never route.
 */
import type { FileSeal } from "./identity/file-seal.ts";
import type { AccessApi } from "../api/access.ts";
import type { ConfigsApi } from "../api/configs.ts";
import type { ContainersApi } from "../api/containers.ts";
import type { DeploymentsApi } from "../api/deployments.ts";
import type { FleetApi } from "../api/fleet.ts";
import type { ImagesApi } from "../api/images.ts";
import type { NamespacesApi, QuotasApi } from "../api/namespaces.ts";
import type { NetworkApi } from "../api/network.ts";
import type { SnapshotsApi } from "../api/snapshots.ts";
import type { StoresApi } from "../api/stores.ts";
import type { VolumesApi, MovesApi } from "../api/volumes.ts";
import type { WatchApi } from "../api/watch.ts";
import type { ProgramsApi } from "./promises/instances/api-sockets.ts";
import type { ProgramGauges } from "./metrics/program-gauges.ts";
import type { ProblemLeases } from "./promises/leases/problem-leases.ts";
import type { DocumentsApi } from "../api/documents.ts";
import type { AuditApi } from "../api/audit.ts";

export interface NodeApi {
  readonly watch: WatchApi;
  readonly deployments: DeploymentsApi;
  readonly fleet: FleetApi;
  readonly containers: ContainersApi;
  readonly network: NetworkApi;
  readonly quotas: QuotasApi;
  readonly configs: ConfigsApi;
  readonly moves: MovesApi;
  readonly snapshots: SnapshotsApi;
  readonly namespaces: NamespacesApi;
  readonly access: AccessApi;
  readonly audit: AuditApi;
  readonly stores: StoresApi;
  readonly documents: DocumentsApi;
  readonly programs: ProgramsApi;
  readonly problems: Pick<ProblemLeases, "report">;
  readonly gauges: Pick<ProgramGauges, "report">;
  readonly keyedHash: (text: string) => string;
  readonly seal: Pick<FileSeal, "seal" | "open" | "isSealedFor">;
  /** The images of the local node. */
  readonly images: ImagesApi;
  /** The volumes of the local node. */
  readonly volumes: VolumesApi;
}
