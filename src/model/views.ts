/** The API's response types, which the server and the CLI share. */
import type { Conflict } from "./cohort/conflict.ts";
import type { OldCopyView } from "./storage/volume-move.ts";
import type { RunWait } from "./jobs/run-wait.ts";
import type { JobView } from "./jobs/job.ts";
import type { Advice } from "./problems/advice.ts";
import type { DeploymentId, GroupId, NodeId, PromiseId } from "./ids.ts";
import type { TemplateUse } from "./permissions/template-use.ts";
import type { MachineAccess } from "./permissions/machine-access.ts";
import type { MemberCondition, MemberStatus } from "./fleet/member.ts";
import type { ImageCopies } from "./images/image-copies.ts";
import type { Traffic } from "./ingress/traffic.ts";
import type { Pin } from "./images/pin.ts";
import type { ContainerPhase, ContainerReport, InstancePhase } from "./cohort/promise.ts";
import type { Obstacle, UnschedulableReason } from "./scheduling/unschedulable.ts";
import type { Dependencies } from "./deployment/start-order.ts";
import type { ReplicaLimits } from "./quota/quota.ts";
import type { ReportedProblem } from "./problems/reported-problems.ts";
import type { DeploymentSpec, PortSpec, Resources } from "./deployment/spec.ts";
import type { OpenEnum } from "./open-enum.ts";
import type { ScaleView } from "./deployment/autoscaling.ts";
import type { SleepStatus } from "./deployment/sleep.ts";
import type { RuntimesView } from "./runtimes/advertised.ts";
import type { CopiesView } from "./storage/replication.ts";
import type { CsiVolumeView } from "./storage/csi.ts";
import type { VolumeCopyView } from "./storage/volume-copy.ts";
import type { Outages } from "./fleet/outages.ts";
import type { Page } from "./fleet/listing.ts";
import type { ResourceWarning } from "./usage/warnings.ts";
import type { DataIdentity } from "./storage/data-identity.ts";

export interface NodeView extends RuntimesView {
  readonly id: NodeId;
  readonly name: string;
  /**
   * The membership status. A node whose local database rejects writes is shown as `suspect`, and as `dead`
   * once its replicas are rescheduled.
   */
  readonly status: MemberStatus;
  /**
   * For a dead node: when the responding node last had contact with it, on the responding node's wall clock.
   * Absent if there was no contact.
   */
  readonly heardMs?: number;
  /**
   * When the responding node last saw this node come back after being dead, on the responding node's wall
   * clock.
   */
  readonly returnedMs?: number;
  /** A boot id, which changes with each start of the node's agent. */
  readonly life?: number;
  /** The node's self-reported condition, such as `leaving`, `stalled` or `lost`. */
  readonly condition?: MemberCondition;
  /** The agent has stopped on request, and the fleet still waits for its return. */
  readonly isRestarting?: true;
  /** The machine has announced its shutdown. The field stays while the node is `suspect` or `dead`. */
  readonly isShuttingDown?: true;
  /** An operator has confirmed that the dead machine is off. */
  readonly isOff?: true;
  /** The node keeps its second copies of replicated volumes during its drain or shutdown. */
  readonly keepsCopies?: true;
  /** The addresses at which the node accepts connections. Empty for an outbound-only node. */
  readonly addresses: readonly string[];
  /** The names of the node's relays. Present only for an outbound-only node. */
  readonly relays?: readonly string[];
  readonly version: string;
  /** The newest protocol version that the node supports. */
  readonly protocol?: number;
  readonly architecture: string;
  readonly capacity: Resources;
  readonly free: Resources;
  /** The recent outages in which the node broke promises. */
  readonly outages?: Outages;
  /** The outage score is so high that placement prefers other nodes. */
  readonly isUnreliable?: true;
  readonly zone?: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Absent if the node has no taints. */
  readonly taints?: readonly string[];
  /** A host firewall drops traffic that is forwarded for replicas. The network view has the details. */
  readonly hasFirewall?: true;
  /** Absent if there are none, or if the node is down. */
  readonly warnings?: readonly ResourceWarning[];
  /** Whether this is the responding node. */
  readonly self: boolean;
}

/** The fleet member that admitted a joining node. */
export interface Admitter {
  /** The address at which the joining node contacted the admitting node. */
  readonly address: string;
  /** The admitting node's self-reported name. Undefined if its release does not report a name. */
  readonly name?: string;
}

/** The status of the responding node. */
export interface StatusView {
  readonly id: NodeId;
  readonly name: string;
  readonly version: string;
  readonly commit: string;
  readonly pid: number;
  readonly uptimeMs: number;
  readonly fleet: string;
  readonly members: {
    readonly alive: number;
    readonly suspect: number;
    readonly dead: number;
    /** Machines that have been dead for over an hour, and still count for a quorum. Omitted if there are none. */
    readonly lost?: number;
  };
  /** Present with a partial view, where `members` comes from the last census. */
  readonly view?: {
    readonly size: number;
    readonly members: number;
    readonly censusCoverage: number;
    /** The protocol version that a census has confirmed for all machines. */
    readonly protocol?: number;
  };
  /** Why a member of the fleet refuses to admit this node. */
  readonly refusal?: string;
  /** Undefined unless the node joined during this run of its agent. */
  readonly admittedBy?: Admitter;
  /** The names of the connected relays. Present only for an outbound-only node. */
  readonly relays?: readonly string[];
  /** Never set. The field remains because the API has published it. */
  readonly relayProblem?: string;
  readonly warnings?: readonly ResourceWarning[];
  readonly promises: number;
  readonly groups: number;
  readonly rssBytes: number;
}

/** A container's status, as its node reported it. */
export interface ContainerView extends Omit<ContainerReport, "phase" | "lastEnd" | "message"> {
  /** The redacted causes of the last exit and of the current phase. */
  readonly lastEnd?: string;
  readonly message?: string;
  readonly phase: OpenEnum<ContainerPhase>;
}

export interface ReplicaView {
  readonly replica: number;
  readonly promise: PromiseId;
  readonly node: NodeId;
  readonly nodeName: string;
  readonly phase: OpenEnum<InstancePhase | "awarded" | "broken" | "releasing">;
  /**
   * Whether the replica is running and all its containers are healthy. Only ready replicas count towards the
   * deployment's `running`.
   */
  readonly ready: boolean;
  /** Absent while the replica is awake. A replica that is `asleep` or `waking` is running and ready. */
  readonly sleep?: OpenEnum<SleepStatus>;
  /** How much longer a ready replica must run to show that it works. Only the leader's responses have it. */
  readonly trialLeftMs?: number;
  readonly restarts: number;
  readonly exitCode?: number;
  readonly message?: string;
  /** The commands that `message` suggests, in structured form. */
  readonly helps?: readonly Advice[];
  readonly sinceMs: number;
  readonly templateHash: string;
  readonly address: string;
  /** Why the replica's node no longer matches the placement rules, such as `without disk=ssd`. */
  readonly misfit?: string;
  /** With `misfit`: the node that the placement requires by name. */
  readonly wantedOn?: string;
  /** The update policy leaves the replica on an earlier version. */
  readonly keepsVersion?: true;
  /** The grace period of an earlier version's replica, if it differs from that of the spec. */
  readonly stopTimeoutMs?: number;
  /** A `StopReservation`. */
  readonly stop?: string;
  /** The automatic host ports that the replica's node chose. */
  readonly chosenPorts?: readonly PortSpec[];
  /**
   * The replica's IPv4 address, in addition to `address`. Absent if its node is not in the overlay network.
   */
  readonly ipv4?: string;
  /** The problems that the replica reports through its API socket. Absent if there are none. */
  readonly problems?: readonly ReportedProblem[];
  /** Absent if there are none. */
  readonly warnings?: readonly ResourceWarning[];
  /**
   * Init containers come first. Empty until the node has reported the containers, and while they are being
   * stopped.
   */
  readonly containers: readonly ContainerView[];
}

export interface DeploymentView {
  readonly id: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  /** The digests of the spec's image tags for this version. Absent until a tag is resolved. */
  readonly pins?: readonly Pin[];
  readonly status: OpenEnum<"active" | "deleting" | "deleted">;
  readonly running: number;
  readonly desired: number;
  readonly steward?: NodeId;
  /** The nodes that keep the deployment's Raft log. */
  readonly voters?: readonly NodeId[];
  /** How many more voters can fail before writes block. */
  readonly tolerates?: number;
  readonly epoch: number;
  readonly replicas: readonly ReplicaView[];
  /**
   * The node that has each slot's data, including slots that run nothing. Absent if the deployment has no
   * data.
   */
  readonly homes?: readonly { readonly replica: number; readonly node: NodeId; readonly nodeName: string }[];
  /** The `VOLUME` paths of the images at which the replicas keep files although the spec has no mount there. */
  readonly unnamedData?: readonly string[];
  /** The copies of each slot that has replicated volumes. Absent if there are none, or if no cohort member responds. */
  readonly copies?: readonly CopiesView[];
  /** Absent if the deployment needs no standby copy of its images, in a watch, and without a leader. */
  readonly imageCopies?: ImageCopies;
  /** Known only to the leader. */
  readonly wait?: RunWait;
  /** Why replicas are not scheduled, with one line per reason. Empty if all are scheduled. */
  readonly unplaced: readonly string[];
  /** The same reasons in structured form. Absent while new offers are being requested. */
  readonly obstacles?: readonly Obstacle[];
  /** `obstacles` prepared for display, with one entry per reason. Absent when `obstacles` is. */
  readonly why?: readonly UnschedulableReason[];
  /** The commands that `unplaced` suggests, in structured form. */
  readonly helps?: readonly Advice[];
  /** Absent if no cohort member responds. */
  readonly rollout?: RolloutView;
  /** The dependencies in `after` that have not been met yet. Absent once the deployment has started. */
  readonly awaits?: Dependencies;
  /**
   * A dependency has exited or failed permanently, and will not reach its condition without intervention.
   */
  readonly awaitsInVain?: true;
  /** An ingress has not confirmed the restrictions of the hosts yet. */
  readonly isUnconfirmed?: true;
  /** The discarded changes that no user has dealt with, oldest first. */
  readonly conflicts?: readonly (Omit<Conflict, "cause"> & { readonly cause: string })[];
  /**
   * An update that is waiting for versions of other deployments. All other fields of the view describe the
   * version from before that update.
   */
  readonly heldUpdate?: HeldUpdateView;
  /** The status of a job. Absent if no cohort member responds. */
  readonly job?: JobView;
  /** Absent if the spec has no `scale`. */
  readonly scale?: ScaleView;
  /** Absent without requests in the last minute, and in a watch. */
  readonly traffic?: Traffic;
  /** Set while requests keep failing: their recent share, in steps of 10. */
  readonly failingPercent?: number;
  /** The update waits for enough requests to compare its version with the old one. */
  readonly awaitsTraffic?: true;
  readonly freshness: Freshness;
}

export interface HeldUpdateView {
  readonly templateHash: string;
  readonly declaredMs: number;
  readonly images: string;
  /** The images of all containers. Absent if there is only one. */
  readonly allImages?: readonly string[];
  readonly pins?: readonly Pin[];
  /** The replica count with which the update would start now. */
  readonly desired: number;
  /**
   * For an autoscaled deployment or a job: the maximum number of simultaneous replicas. Quotas count this
   * many replicas, unless the deployment is stopped.
   */
  readonly peak?: number;
  /** The resources that one replica counts towards a quota. */
  readonly limits: ReplicaLimits;
  /** The update has no `reach`, and so reaches machines and metadata. */
  readonly keepsReach?: true;
  /** The update's host access. Absent if it has none. */
  readonly machineAccess?: readonly OpenEnum<MachineAccess>[];
  /** The configs and secrets that the held update uses. Absent if there are none. */
  readonly configNames?: readonly string[];
  /** The update's DNS aliases, ingress hosts and writable shared volumes. Each is absent if there are none. */
  readonly aliases?: readonly string[];
  readonly hosts?: readonly string[];
  readonly writtenVolumes?: readonly string[];
  /** The dependencies in `after` that have not been met yet. */
  readonly awaits: Dependencies;
  /** The same dependencies as text, with the reason for each. */
  readonly reasons: readonly string[];
}

/**
 * How an earlier version ended. `ran`: the version ran successfully in all replicas. `replaced`: another
 * version superseded it before it had run in all replicas.
 */
export const versionOutcomes = ["ran", "failed", "replaced"] as const;
export type VersionOutcome = (typeof versionOutcomes)[number];

export const rolloutStatuses = ["under-way", "paused", "done"] as const;

/** The rollout status of the current version, and the earlier versions. */
export interface RolloutView {
  /** The number of the declaration that created this version. */
  readonly version: number;
  readonly declaredMs: number;
  /**
   * `done` means that the version has passed its trial in all replicas, and is no longer rolled back
   * automatically.
   */
  readonly status: OpenEnum<(typeof rolloutStatuses)[number]>;
  /**
   * This version's own failure, or the failure of a newer version that was rolled back to this one.
   * A rolled-back failure is reported until this version is applied again.
   */
  readonly failure?: {
    readonly version: number;
    readonly templateHash: string;
    readonly cause: string;
    /** The version never started, because a dependency failed. */
    readonly wasHeld?: true;
  };
  /** Oldest first. */
  readonly former: readonly FormerVersionView[];
}

export interface FormerVersionView extends TemplateUse {
  readonly version: number;
  readonly declaredMs: number;
  readonly templateHash: string;
  readonly images: string;
  /** The images of all containers. Absent if there is only one. */
  readonly allImages?: readonly string[];
  /**
   * `images` plus the config and secret versions that this version uses. Absent if it uses no configs or
   * secrets.
   */
  readonly contents?: string;
  /** The version has no `reach`, and so reaches machines and metadata. */
  readonly keepsReach?: true;
  /** The version's host access. Absent if it has none. */
  readonly machineAccess?: readonly OpenEnum<MachineAccess>[];
  /** A privilege that only operators may add, and that the current version lacks. */
  readonly addedPrivilege?: string;
  /** A later version has run with another image or mount on writable data, so only a user returns to this one. */
  readonly hasNewerData?: true;
  /** This version mounts other data than the one that the deployment has served since, so a rollback is refused. */
  readonly hasOtherData?: true;
  /** The resources that one replica counts towards a quota. */
  readonly limits?: ReplicaLimits;
  /** The resources that one replica reserves. */
  readonly reserved?: Resources;
  /** The configs and secrets that this version uses. Absent if there are none. */
  readonly configNames?: readonly string[];
  /** This version's published ports. Absent if there are none. */
  readonly ports?: readonly PortSpec[];
  readonly pins?: readonly Pin[];
  readonly outcome: OpenEnum<VersionOutcome>;
  readonly cause?: string;
}

/**
 * The source of a response: the leader (`steward`), or the last known state of another cohort member
 * (`member`) or of a directory node (`charter`).
 */
export interface Freshness {
  readonly source: OpenEnum<"steward" | "member" | "charter">;
  readonly node: NodeId;
  /** The log index that the response reflects. */
  readonly index: number;
  readonly note?: string;
}

export interface CohortView {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly group: GroupId;
  readonly epoch: number;
  readonly term: number;
  readonly steward?: NodeId;
  readonly members: readonly {
    readonly node: NodeId;
    readonly name: string;
    readonly roles: readonly OpenEnum<"steward" | "voter" | "learner" | "holder" | "witness">[];
    readonly status: OpenEnum<MemberStatus | "unknown">;
    /**
     * The last log index known to be replicated on this member. Present only if the leader responds and knows
     * the index.
     */
    readonly match?: number;
  }[];
  readonly commitIndex: number;
  /** How many voters can fail without loss of quorum. `note` explains a value of 0. */
  readonly tolerates: number;
  readonly note?: string;
  readonly freshness: Freshness;
}

/** An entry in one node's promise table. */
export interface PromiseView {
  readonly promise: PromiseId;
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  readonly node: NodeId;
  readonly nodeName: string;
  readonly phase: OpenEnum<InstancePhase>;
  /** Absent while the replica is awake. */
  readonly sleep?: OpenEnum<SleepStatus>;
  readonly assessment: OpenEnum<"kept" | "late" | "broken">;
  readonly restarts: number;
  readonly sinceMs: number;
  readonly message?: string;
  readonly resources: Resources;
  /** Paths of `VOLUME`s without a mount in which the replica has written files. Absent when there are none. */
  readonly unnamedData?: readonly string[];
  /** Present while this replica's node compares the whole of its replicated volume with a second copy. */
  readonly resync?: ResyncProgress;
}

export interface ResyncProgress {
  readonly comparedBytes: number;
  readonly sizeBytes: number;
  readonly sentBytes: number;
}

/** A volume on the responding node. */
export interface VolumeView {
  readonly namespace: string;
  /** Absent for a volume that the namespace shares. */
  readonly name?: string;
  readonly volume: string;
  /** Whether a replica on this node may write to the volume. */
  readonly isInUse: boolean;
  /** Absent if measuring the size takes too long. */
  readonly bytes?: number;
  /** When a replica last requested the volume, in wall-clock milliseconds since the Unix epoch. */
  readonly usedAtMs: number;
  /** An import, a clone or a restore has created the volume, and no replica has mounted it since. */
  readonly isNeverUsed?: true;
  /** Set for a replicated volume, which has no `bytes`. */
  readonly copy?: VolumeCopyView;
  /** Absent for a cache, and for a copy that is not mounted. */
  readonly identity?: DataIdentity;
  /** The node's recorded data is not on its disk. With `replaced`, the volume has other data. */
  readonly missing?: OpenEnum<"absent" | "replaced">;
}

/** An invite's metadata, without its secret token. */
export interface MadeInvite {
  readonly id: string;
  readonly madeAtMs: number;
  readonly expiresAtMs: number;
  /** Whether the invite admits only one machine, which must join through the node that created the invite. */
  readonly once: boolean;
}

/** The invites that are still valid. */
export interface InvitesView {
  readonly invites: readonly (MadeInvite & { readonly node: NodeId; readonly nodeName: string })[];
  /** Names of the nodes that did not respond. Their invites are missing. */
  readonly unreachable: readonly string[];
}

/** The volumes of the whole fleet. */
export interface VolumesView extends Page {
  readonly nodes: readonly {
    readonly node: NodeId;
    readonly nodeName: string;
    readonly volumes: readonly VolumeView[];
    /** Absent if there are none. */
    readonly oldCopies?: readonly OldCopyView[];
  }[];
  /** The volumes in storage systems. Absent if there are none. */
  readonly csi?: readonly CsiVolumeView[];
  /** Names of the nodes that did not respond. Their volumes are missing. */
  readonly unreachable: readonly string[];
  /** The machines that are no longer listed after an hour of silence, and were not forgotten. Absent if there are none. */
  readonly lost?: readonly { readonly node: NodeId; readonly nodeName: string }[];
}

/** An exclusive replica that stops unless an agent returns to the node in time. */
export interface ExpiringLease {
  readonly deployment: string;
  readonly replica: number;
  readonly stopsInMs: number;
}

export interface DownView {
  /** Set only if the containers keep running, and some depend on the agent for their lease. */
  readonly leases?: readonly ExpiringLease[];
}
