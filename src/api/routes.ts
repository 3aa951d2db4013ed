/**
 * The request and response types of every route. The client's calls are checked against this table, and so are the server's
 * endpoints (`server/routes.ts`).
 */
import type { ConfigVersion, ConfigView, ConfigWriteResponse } from "../model/storage/config.ts";
import type { FileContent } from "../model/container/file-content.ts";
import type { HistoryEvent } from "../model/cohort/event.ts";
import type { StoredImage, ImageDetails, ImageSummary, PruneReport } from "../model/images/image.ts";
import type { AddressedTrafficReport } from "../model/ingress/traffic.ts";
import type { ResolvedTag } from "../model/images/pin.ts";
import type { RunsView } from "../model/jobs/job.ts";
import type { LockLine } from "../model/storage/lock.ts";
import type { Availability } from "../model/fleet/member.ts";
import type { MoveRequest, MoveView, MovesView } from "../model/storage/volume-move.ts";
import type {
  NamespaceView,
  NamespaceChange,
  NetworkView,
  NameView,
  TraceView,
  CopyLinkView,
} from "../model/network/network-views.ts";
import type { LabelsAndTaintsChange } from "../model/fleet/labels-and-taints.ts";
import type { Quota, Intent } from "../model/quota/quota.ts";
import type { QuotaOrder } from "../model/quota/verdict.ts";
import type { ProblemReport, ProblemReceipt } from "../model/problems/reported-problems.ts";
import type { AccessView, AccessChange, GrantRequest } from "../model/permissions/access.ts";
import type { SelfView } from "../model/permissions/caller.ts";
import type { PullPolicy, DeploymentSpec } from "../model/deployment/spec.ts";
import type {
  ValuesView,
  ReadValue,
  ValueWritten,
  StoreView,
  RecoveryConsent,
  SavedStore,
} from "../model/storage/store.ts";
import type { DiagnosedDeployment } from "../model/problems/diagnosis.ts";
import type { PastUsageView, PastUsageQuery } from "../model/usage/past-usage.ts";
import type { Gauge } from "../model/usage/program-gauge.ts";
import type { UsageView } from "../model/usage/usage.ts";
import type {
  CohortView,
  DownView,
  InvitesView,
  NodeView,
  StatusView,
  VolumesView,
  VolumeView,
} from "../model/views.ts";
import type { WatchRequest, WatchLine } from "../model/watch/stream.ts";
import type { LogQuery, ReplicaLogLine, ContainerChoice } from "./containers.ts";
import type { RolloutChange, AbandonedView } from "./deployments.ts";
import type {
  NodeAvailability,
  MarkedNode,
  ForgottenView,
  OffView,
  FleetApi,
  NodesPage,
  NodesQuery,
  DrainOptions,
} from "./fleet.ts";
import type { ImageEvent, LoadOptions } from "./images.ts";
import type { TraceRequest } from "./network.ts";
import type { StoreReadOptions } from "./stores.ts";
import type { KeepCopyRequest, KeptCopyView, VerifyResponse, VolumeKey, VolumeNodes } from "./volumes.ts";
import type { WriteResponse } from "./writes.ts";
import type { Document, DocumentView, DocumentWritten } from "../model/storage/document.ts";
import type { VersionDocument } from "../model/deployment/template-document.ts";
import type { DocumentBackup } from "./documents.ts";
import type { BlobId } from "../model/images/partial-archive.ts";
import type { LoadedImage } from "../model/images/loaded-image.ts";
import type { Verification } from "../model/history/verification.ts";
import type { NodeSelection } from "../model/fleet/listing.ts";
import type { Protocol } from "../model/network/protocol.ts";
import type {
  ImportRequest,
  RestoreRequest,
  SnapshotKey,
  SnapshotOperation,
  SnapshotRequest,
  SnapshotsView,
} from "../model/storage/snapshot.ts";
import type { ArchiveKey, SnapshotSelection } from "./snapshots.ts";
import type { AuditQuery, AuditView } from "./audit.ts";

/** A route whose request has no query and no body. */
interface Bare<Response> {
  readonly request: object;
  readonly response: Response;
}

interface WithQuery<Query, Response> {
  readonly request: { readonly query: Readonly<Query> };
  readonly response: Response;
}

interface WithBody<Body, Response> {
  readonly request: { readonly body: Readonly<Body> };
  readonly response: Response;
}

/** The body is a tar archive. */
interface WithArchive<Query, Response> {
  readonly request: { readonly query: Readonly<Query>; readonly archive: ReadableStream<Uint8Array> };
  readonly response: Response;
}

/** The body is raw bytes. */
interface WithContent<Query, Response> {
  readonly request: { readonly query: Readonly<Query>; readonly content: Uint8Array };
  readonly response: Response;
}

/** The connection is upgraded to a WebSocket, which carries exec frames. */
type Session<Query> = WithQuery<Query, unknown>;

type Empty = Readonly<Record<never, never>>;
type Scope = { scope: "fleet" | "node" };
type Reference = { reference: string };
type ImageEvents = AsyncIterable<ImageEvent>;

interface FleetRoutes {
  "GET /metrics": Bare<string>;
  "GET /v1/openapi.json": Bare<string>;
  "GET /v1/status": Bare<StatusView>;
  "GET /v1/nodes": Bare<readonly NodeView[]>;
  "GET /v1/nodes/page": WithQuery<NodesQuery, NodesPage>;
  "PUT /v1/nodes": WithBody<{ node: string; availability: Availability } & DrainOptions, NodeAvailability>;
  "DELETE /v1/nodes": WithQuery<{ node: string; force: boolean }, ForgottenView>;
  "POST /v1/nodes/off": Bare<OffView>;
  "DELETE /v1/nodes/conflicts": WithQuery<{ name: string }, Empty>;
  "POST /v1/nodes/labels": WithBody<{ node: string } & LabelsAndTaintsChange, MarkedNode>;
  "POST /v1/invites": WithBody<
    { ttlMs: number; once?: boolean; id?: string },
    Awaited<ReturnType<FleetApi["invite"]>>
  >;
  "GET /v1/invites": Bare<InvitesView>;
  "DELETE /v1/invites": WithQuery<{ invite: string }, Awaited<ReturnType<FleetApi["invites"]["revoke"]>>>;
  "GET /v1/promises": WithQuery<Scope & NodeSelection, Awaited<ReturnType<FleetApi["promises"]>>>;
  "GET /v1/placement": Bare<Awaited<ReturnType<FleetApi["placement"]>>>;
  "GET /v1/usage": WithQuery<Scope & NodeSelection, UsageView>;
  "GET /v1/usage/past": WithQuery<Scope & PastUsageQuery, PastUsageView>;
  "POST /v1/down": WithBody<
    { keep: boolean; force?: boolean; halt?: boolean; node?: string; forget?: boolean },
    DownView
  >;
}

interface CallerRoutes {
  "GET /v1/self": Bare<SelfView>;
  "PUT /v1/self/problems": WithBody<Omit<ProblemReport, "ttlMs"> & { ttlMs?: number }, ProblemReceipt>;
  "POST /v1/self/traffic": WithBody<{ reports: readonly AddressedTrafficReport[] }, Empty>;
  "PUT /v1/self/gauges": WithBody<{ gauges: readonly Gauge[] }, Empty>;
  "GET /v1/audit": WithQuery<AuditQuery, AuditView>;
  "GET /v1/access": Bare<AccessView>;
  "POST /v1/access": WithBody<GrantRequest & { allNamespaces?: boolean }, AccessChange>;
  "DELETE /v1/access": WithQuery<{ name: string }, AccessChange>;
}

interface NetworkRoutes {
  "GET /v1/network": WithQuery<Scope, NetworkView>;
  "GET /v1/network/copy-links": Bare<readonly CopyLinkView[]>;
  "GET /v1/network/trace": WithQuery<
    Omit<TraceRequest, "port"> & { port?: number; protocol: Protocol },
    TraceView
  >;
  "GET /v1/names": WithQuery<{ name: string; namespace: string }, NameView>;
  "GET /v1/namespaces": Bare<readonly NamespaceView[]>;
  "PUT /v1/namespaces": WithBody<{ name: string; isOpen?: boolean; quota?: Quota }, NamespaceChange>;
  "POST /v1/namespaces/:namespace/quota-plan": WithBody<Intent, QuotaOrder>;
}

interface ImageRoutes {
  "GET /v1/images": Bare<readonly StoredImage[]>;
  "GET /v1/images/loaded": Bare<readonly LoadedImage[]>;
  "DELETE /v1/images": WithQuery<Reference, PruneReport>;
  "GET /v1/images/ports": WithQuery<Reference & { namespace?: string }, ImageSummary>;
  "GET /v1/images/details": WithQuery<Reference, ImageDetails>;
  "POST /v1/images/pull": WithBody<Reference & { pull: PullPolicy }, ImageEvents>;
  "POST /v1/images/tags": WithBody<
    { references: readonly string[]; loginsOf?: { namespace: string; name: string } },
    readonly ResolvedTag[]
  >;
  "POST /v1/images/blobs": WithBody<
    { blobs: readonly BlobId[]; image?: string },
    { missing: readonly string[] }
  >;
  "POST /v1/images/load": WithBody<LoadOptions & { path: string }, ImageEvents>;
  "POST /v1/images/upload": WithArchive<LoadOptions & { zstd?: boolean }, ImageEvents>;
  "POST /v1/images/save": WithBody<{ references: readonly string[] }, AsyncIterable<Uint8Array>>;
  "POST /v1/images/push": WithBody<Reference & { destination?: string }, ImageEvents>;
  "POST /v1/images/prune": WithBody<{ all: boolean; loaded?: boolean }, PruneReport>;
}

interface VolumeRoutes {
  "GET /v1/volumes": Bare<readonly VolumeView[]>;
  "GET /v1/volumes/all": WithQuery<NodeSelection, VolumesView>;
  "GET /v1/volumes/locations": WithQuery<VolumeKey & { volume?: string }, VolumeNodes>;
  "DELETE /v1/volumes": WithQuery<VolumeKey & { volume: string; node?: string; force?: boolean }, Empty>;
  "DELETE /v1/volumes/replicated": WithQuery<{ namespace: string; volume: string }, Empty>;
  "DELETE /v1/volumes/old": WithQuery<VolumeKey & { volume: string; node?: string }, Empty>;
  "POST /v1/volumes/moves": WithBody<MoveRequest, MoveView>;
  "GET /v1/volumes/moves": WithQuery<{ from?: string }, MovesView>;
  "DELETE /v1/volumes/moves": WithQuery<{ from: string; id: string }, MoveView>;
  "GET /v1/volumes/snapshots": WithQuery<SnapshotSelection, SnapshotsView>;
  "POST /v1/volumes/snapshots": WithBody<SnapshotRequest, SnapshotOperation>;
  "DELETE /v1/volumes/snapshots": WithQuery<SnapshotKey, Empty>;
  "POST /v1/volumes/snapshots/restores": WithBody<RestoreRequest, SnapshotOperation>;
  "POST /v1/volumes/snapshots/imports": WithBody<ImportRequest, SnapshotOperation>;
  "POST /v1/volumes/snapshots/imports/finish": WithBody<SnapshotKey, SnapshotOperation>;
  "PUT /v1/volumes/snapshots/archive": WithArchive<SnapshotKey, Empty>;
  "GET /v1/volumes/snapshots/archive": WithQuery<ArchiveKey, AsyncIterable<Uint8Array>>;
  "GET /v1/volumes/snapshots/operations": WithQuery<SnapshotKey, SnapshotOperation>;
  "DELETE /v1/volumes/snapshots/operations": WithQuery<SnapshotKey, SnapshotOperation>;
}

interface DocumentRoutes {
  "GET /v1/documents": WithQuery<{ namespace?: string }, readonly DocumentView[]>;
  "GET /v1/documents/:namespace/:name": Bare<Document>;
  "GET /v1/documents/:namespace/:name/backup": Bare<DocumentBackup>;
  "PUT /v1/documents/:namespace/:name": WithContent<
    { secret?: boolean; byEditor?: boolean; alias?: string; application?: string },
    DocumentWritten
  >;
  "DELETE /v1/documents/:namespace/:name": Bare<Omit<DocumentWritten, "etag">>;
  "GET /v1/deployments/:namespace/:name/documents": Bare<readonly VersionDocument[]>;
}

interface StoreRoutes {
  "GET /v1/stores": WithQuery<{ namespace?: string }, { readonly stores: readonly StoreView[] }>;
  "DELETE /v1/stores/:namespace/:name": Bare<{ readonly changed: boolean }>;
  "GET /v1/stores/:namespace/:name/backup": WithQuery<
    StoreReadOptions,
    { readonly store: SavedStore; readonly isStale: boolean }
  >;
  "POST /v1/stores/:namespace/:name/recovery": WithBody<RecoveryConsent, StoreView>;
  "GET /v1/stores/:namespace/:name/values": WithQuery<StoreReadOptions & { prefix?: string }, ValuesView>;
  "GET /v1/stores/:namespace/:name/values/:key": WithQuery<StoreReadOptions, ReadValue>;
  "PUT /v1/stores/:namespace/:name/values/:key": WithContent<{ secret?: boolean }, ValueWritten>;
  "DELETE /v1/stores/:namespace/:name/values/:key": Bare<ValueWritten>;
  "GET /v1/stores/:namespace/:name/locks/:lock": WithQuery<
    { keep?: boolean; confirm?: boolean },
    AsyncIterable<LockLine>
  >;
  "POST /v1/stores/:namespace/:name/locks/:lock": WithQuery<{ holder: string }, Empty>;
  "DELETE /v1/stores/:namespace/:name/locks/:lock": WithQuery<{ fence: number }, Empty>;
}

type Named = { name: string };
type SetConfig = WithBody<Named & FileContent & { again?: boolean }, ConfigWriteResponse>;
type UndoConfig = WithBody<Named & { to?: number }, ConfigWriteResponse>;

interface ConfigRoutes {
  "GET /v1/secrets/:namespace": Bare<readonly ConfigView[]>;
  "PUT /v1/secrets/:namespace": SetConfig;
  "DELETE /v1/secrets/:namespace": WithQuery<Named, Empty>;
  "GET /v1/secrets/:namespace/history": WithQuery<Named, readonly ConfigVersion[]>;
  "POST /v1/secrets/:namespace/undo": UndoConfig;
  "GET /v1/configs/:namespace": Bare<readonly ConfigView[]>;
  "PUT /v1/configs/:namespace": SetConfig;
  "DELETE /v1/configs/:namespace": WithQuery<Named, Empty>;
  "GET /v1/configs/:namespace/history": WithQuery<Named, readonly ConfigVersion[]>;
  "POST /v1/configs/:namespace/undo": UndoConfig;
  "GET /v1/configs/:namespace/content": WithQuery<
    Named & { version?: string },
    FileContent & { readonly version: number }
  >;
}

interface DeploymentRoutes {
  "GET /v1/deployments": WithQuery<
    { namespace?: string; complete?: boolean },
    readonly DiagnosedDeployment[]
  >;
  "GET /v1/deployments/:namespace/:name": Bare<DiagnosedDeployment>;
  "PUT /v1/deployments/:namespace/:name": WithBody<DeploymentSpec, WriteResponse>;
  "DELETE /v1/deployments/:namespace/:name": Bare<WriteResponse>;
  "POST /v1/deployments/:namespace/:name/dry-run": WithBody<DeploymentSpec, Empty>;
  "POST /v1/deployments/:namespace/:name/sealed": WithBody<DeploymentSpec, DeploymentSpec>;
  "DELETE /v1/deployments/:namespace/:name/data": WithQuery<{ node: string }, AbandonedView>;
  "POST /v1/deployments/:namespace/:name/copies/verify": WithBody<{ replica?: number }, VerifyResponse>;
  "POST /v1/deployments/:namespace/:name/copies/keep": WithBody<KeepCopyRequest, KeptCopyView>;
  "POST /v1/deployments/:namespace/:name/data/dry-run": WithQuery<{ node: string }, AbandonedView>;
  "POST /v1/deployments/:namespace/:name/restart": WithQuery<ContainerChoice, WriteResponse | Empty>;
  "POST /v1/deployments/:namespace/:name/rollout/dry-run": WithBody<{ to: number }, Empty>;
  "POST /v1/deployments/:namespace/:name/rollout": WithBody<RolloutChange, WriteResponse>;
  "POST /v1/deployments/:namespace/:name/recovery": WithBody<{ mayRunTwice: boolean }, WriteResponse>;
  "PUT /v1/deployments/:namespace/:name/scale": WithBody<{ replicas: number }, WriteResponse>;
  "GET /v1/deployments/:namespace/:name/runs": Bare<RunsView>;
  "POST /v1/deployments/:namespace/:name/runs": Bare<WriteResponse>;
  "POST /v1/deployments/:namespace/:name/runs/end": WithQuery<
    { run?: number; expire?: boolean },
    WriteResponse
  >;
  "GET /v1/deployments/:namespace/:name/cohort": Bare<CohortView>;
  "GET /v1/deployments/:namespace/:name/events/verify": WithQuery<{ against?: string }, Verification>;
  "GET /v1/deployments/:namespace/:name/events": WithQuery<
    { follow: boolean; since?: number; tail?: number },
    AsyncIterable<HistoryEvent>
  >;
}

interface ContainerRoutes {
  "GET /v1/namespaces/:namespace/logs": WithQuery<
    Pick<LogQuery, "follow" | "tail"> & { since?: number },
    AsyncIterable<ReplicaLogLine>
  >;
  "GET /v1/deployments/:namespace/:name/logs": WithQuery<
    Omit<LogQuery, "signal" | "sinceMs"> & { since?: number },
    AsyncIterable<ReplicaLogLine>
  >;
  "GET /v1/deployments/:namespace/:name/exec": Session<ContainerChoice>;
  "GET /v1/deployments/:namespace/:name/attach": Session<ContainerChoice>;
  "GET /v1/deployments/:namespace/:name/forward": Session<{ replica?: number; port: number }>;
  "GET /v1/deployments/:namespace/:name/files": WithQuery<
    ContainerChoice & { path: string },
    AsyncIterable<Uint8Array>
  >;
  "PUT /v1/deployments/:namespace/:name/files": WithArchive<ContainerChoice & { path: string }, Empty>;
}

interface WatchRoutes {
  "GET /v1/watch": WithQuery<
    Pick<WatchRequest, "kinds" | "namespace" | "program" | "tail">,
    AsyncIterable<WatchLine>
  >;
  "POST /v1/watch": WithBody<WatchRequest, AsyncIterable<WatchLine>>;
  "POST /v1/watch/ack": WithBody<{ n: number }, { readonly isKnown: boolean }>;
  /** Alias of `POST /v1/watch/ack`. */
  "POST /v1/watch/took": WatchRoutes["POST /v1/watch/ack"];
}

export interface RouteTable
  extends
    FleetRoutes,
    CallerRoutes,
    NetworkRoutes,
    ImageRoutes,
    VolumeRoutes,
    StoreRoutes,
    DocumentRoutes,
    ConfigRoutes,
    DeploymentRoutes,
    ContainerRoutes,
    WatchRoutes {}

/** A method and a path, such as `GET /v1/status`. */
export type Route = keyof RouteTable;
