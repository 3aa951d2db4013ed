/**
 * Watches the paths to the peers. Records the encrypted ones, warns of those that carry nothing or are still plain,
 * and taints a reachable node that alone has no path.
 */
import type { Instant } from "../../../core/machine.ts";
import { noOverlayTaint } from "../../../model/fleet/labels-and-taints.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { shortList } from "../../../model/short-list.ts";
import { areSameWarnings, type ResourceWarning } from "../../../model/usage/warnings.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Overlay, OverlayPath } from "../../../ports/overlay.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { NatTraversal } from "../nat/nat-traversal.ts";
import { outageMs } from "../nat/overlay-taint.ts";
import type { OverlayMembership } from "./overlay-membership.ts";
import type { PeerTable } from "./peer-table.ts";

export interface PathMonitorPorts {
  readonly clock: Clock;
  readonly overlay: Pick<Overlay, "view">;
  readonly membership: Pick<Membership, "record">;
  readonly own: Pick<OverlayMembership, "encryption" | "recordPaths">;
  readonly table: Pick<PeerTable, "peers" | "modes">;
  readonly nat: Pick<NatTraversal, "setIsolated">;
  /** Returns false for a member at the edge of a partial view, which may not have this node in its own view. */
  readonly isUsed: (node: NodeId) => boolean;
  /** Called when the overlay's peers must be set again. */
  readonly peersChanged: () => void;
  readonly warningsChanged: () => void;
}

const pollMs = 5_000;

export class PathMonitor {
  warnings: readonly ResourceWarning[] = [];
  /** The time at which to call `observe` even if nothing changes. */
  deadline: Instant = Infinity;
  readonly #ports: PathMonitorPorts;
  #isDirty = true;
  #noPathSince: Instant = Infinity;
  #blockedSince = new Map<NodeId, Instant>();

  constructor(ports: PathMonitorPorts) {
    this.#ports = ports;
  }

  /** Notes a change of the members or paths, for the next `observe`. */
  changed(): void {
    this.#isDirty = true;
  }

  async observe(): Promise<void> {
    const { clock, overlay, membership, own, table, isUsed, peersChanged } = this.#ports;
    if (!this.#isDirty && clock.now() < this.deadline) return;
    this.#isDirty = false;
    const { paths = [] } = await overlay.view();
    if (own.recordPaths(paths, table.modes)) peersChanged();
    const direct = table.peers.filter(({ node, nat }) => nat === undefined && isUsed(node));
    this.#judge(
      paths,
      direct.flatMap(({ node }) => membership.record(node) ?? []),
    );
  }

  #judge(paths: readonly OverlayPath[], members: readonly MemberRecord[]): void {
    const { clock, own, nat, warningsChanged } = this.#ports;
    const [now, isInherited] = [clock.now(), own.encryption === "inherited"];
    const working = new Map(paths.flatMap((one) => (one.roundTripMs === undefined ? [] : [[one.node, one]])));
    const waiting = members.filter(({ id }) => !working.has(id));
    this.deadline = waiting.length === 0 ? Infinity : now + pollMs;
    // A peer may wait long for its first probe in a large fleet. Without a tunnel, no peer is ever probed.
    const probed = new Set(paths.map(({ node }) => node));
    const silent = waiting.filter(
      ({ id, status }) => status === "alive" && (probed.has(id) || probed.size === 0),
    );
    // A node without any path says so early. The others then neither repeat the warning, nor taint themselves.
    this.#noPathSince = working.size === 0 && silent.length > 0 ? Math.min(this.#noPathSince, now) : Infinity;
    const hasNoPath = now - this.#noPathSince >= outageMs / 2;
    // A restarted agent has lost its warning, so the wait starts again.
    const others = silent.filter(hasPaths);
    this.#blockedSince = new Map(others.map(({ id }) => [id, this.#blockedSince.get(id) ?? now]));
    const blocked = others.filter(({ id }) => now - (this.#blockedSince.get(id) ?? now) >= outageMs);
    const plain = members.filter(({ id }) => isInherited && working.get(id)?.isEncrypted === false);
    // The taint moves replicas, which an upgrade must not do.
    nat.setIsolated(hasNoPath && blocked.length > 0 && !isInherited);
    const before = this.warnings;
    this.warnings = [
      ...(hasNoPath ? [{ kind: "no-path" }] : warningAbout("no-path", blocked)),
      ...warningAbout("unencrypted", plain),
    ];
    if (!areSameWarnings(before, this.warnings)) warningsChanged();
  }
}

function hasPaths({ meta: { warnings = [], taints = [] } }: MemberRecord): boolean {
  const hasNoPath = warnings.some(({ kind, subject }) => kind === "no-path" && subject === undefined);
  return !hasNoPath && !taints.includes(noOverlayTaint);
}

function warningAbout(kind: string, members: readonly MemberRecord[]): readonly ResourceWarning[] {
  const names = members.map(({ name }) => name).toSorted();
  return names.length === 0 ? [] : [{ kind, subject: shortList(names, 3) }];
}
