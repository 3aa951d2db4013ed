/** Warns of direct paths that carry nothing or are unencrypted, and detects that this node alone has no path. */
import type { Instant } from "../../../core/machine.ts";
import { noOverlayTaint } from "../../../model/fleet/labels-and-taints.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { shortList } from "../../../model/short-list.ts";
import type { ResourceWarning } from "../../../model/usage/warnings.ts";
import type { OverlayPath } from "../../../ports/overlay.ts";
import { outageMs } from "../nat/overlay-taint.ts";

const pollMs = 5_000;

export class PathMonitor {
  warnings: readonly ResourceWarning[] = [];
  /** True if this node has no working path, while another node has one. */
  isIsolated = false;
  /** The time at which to call `observe`. The owner clears it before a call, and sets it when peers or paths change. */
  deadline: Instant = Infinity;
  #silentSince = new Map<NodeId, Instant>();

  /** `members` are the peers that this node should reach without NAT. */
  observe(
    now: Instant,
    paths: readonly OverlayPath[],
    members: readonly MemberRecord[],
    isInherited: boolean,
  ): void {
    const working = new Map(paths.flatMap((one) => (one.roundTripMs === undefined ? [] : [[one.node, one]])));
    const waiting = members.filter(({ id }) => !working.has(id));
    // A peer may wait long for its first probe in a large fleet. Without a tunnel, no peer is ever probed.
    const probed = new Set(paths.map(({ node }) => node));
    const silent = waiting.filter(
      ({ id, status }) => status === "alive" && (probed.has(id) || probed.size === 0),
    );
    this.#silentSince = new Map(silent.map(({ id }) => [id, this.#silentSince.get(id) ?? now]));
    if (waiting.length > 0) this.deadline = Math.min(this.deadline, now + pollMs);
    const silentFor = (ms: number): readonly MemberRecord[] =>
      silent.filter(({ id }) => now - (this.#silentSince.get(id) ?? now) >= ms);
    // A node without any path says so early. The others then neither repeat the warning, nor taint themselves.
    const hasNoPath = working.size === 0 && silentFor(outageMs / 2).length > 0;
    const blocked = silentFor(outageMs).filter(hasPaths);
    const plain = members.filter(({ id }) => isInherited && working.get(id)?.isEncrypted === false);
    // The taint moves replicas, which an upgrade must not do.
    this.isIsolated = hasNoPath && blocked.length > 0 && !isInherited;
    this.warnings = [
      ...(hasNoPath ? [{ kind: "no-path" }] : warningAbout("no-path", blocked)),
      ...warningAbout("unencrypted", plain),
    ];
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
