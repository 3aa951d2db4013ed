/**
 * The taint `no-overlay`, which an outbound-only node has until a reachable node replies through the overlay.
 * The taint returns only after a long outage. The state is persisted, so that an agent restart does not change it.
 */
import * as v from "valibot";
import type { Instant } from "../../../core/machine.ts";
import { noOverlayTaint } from "../../../model/fleet/labels-and-taints.ts";
import type { OverlayPeer, OverlayView } from "../../../ports/overlay.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

export interface OverlayTaintPorts extends PersistedRecordPorts {
  readonly setNoOverlay: (isTainted: boolean) => void;
}

type View = Pick<OverlayView, "paths" | "plain" | "problem">;

/** Longer than the reboot of a peer, or a new WireGuard handshake, interrupts a path. */
export const outageMs = 30_000;

export class OverlayTaint {
  readonly #ports: OverlayTaintPorts;
  readonly #record: PersistedRecord<{ readonly isTainted: boolean }>;
  /** Undefined on a reachable node. */
  #isTainted: boolean | undefined;
  #isIsolated = false;
  #deadline: Instant = Infinity;

  constructor(ports: OverlayTaintPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "no-overlay",
      schema: v.object({ isTainted: v.boolean() }),
      subject: "the taint no-overlay",
    });
  }

  async start(): Promise<void> {
    this.#set((await this.#record.read())?.isTainted);
  }

  get isOutboundOnly(): boolean {
    return this.#isTainted !== undefined;
  }

  get isTainted(): boolean {
    return this.#isTainted === true;
  }

  /** The time at which to call `observe` even if nothing changes. */
  get deadline(): Instant {
    return this.#deadline;
  }

  setOutboundOnly(isOutboundOnly: boolean): void {
    this.#set(isOutboundOnly ? (this.#isTainted ?? true) : undefined);
  }

  /** Updates the taint of a reachable node, which `PathMonitor` decides. That taint is not persisted. */
  setIsolated(isIsolated: boolean): void {
    this.#isIsolated = isIsolated;
    this.#ports.setNoOverlay(this.isTainted || isIsolated);
  }

  /** Updates the taint of an outbound-only node. `view` must reflect `peers`. */
  observe(view: View, peers: readonly OverlayPeer[], hasLiveRelay: boolean): void {
    if (!this.isOutboundOnly) return;
    const now = this.#ports.clock.now();
    const hasReply =
      view.paths?.some(({ nat, roundTripMs }) => nat === "local" && roundTripMs !== undefined) === true;
    // Without a live relay, the outage is that of the whole line, and says nothing about UDP.
    const isOutage = !hasReply && !this.isTainted && hasLiveRelay && peers.some(({ nat }) => nat === "local");
    this.#deadline = isOutage ? Math.min(this.#deadline, now + outageMs) : Infinity;
    if (hasReply) this.#set(false);
    else if (isOutage && (now >= this.#deadline || ownProblem(view) !== undefined)) this.#set(true);
  }

  close(): void {
    this.#record.close();
  }

  #set(isTainted: boolean | undefined): void {
    if (isTainted === this.#isTainted) return;
    this.#isTainted = isTainted;
    this.#deadline = Infinity;
    this.#record.saveInBackground(() => (isTainted === undefined ? undefined : { isTainted }));
    this.#ports.setNoOverlay(this.isTainted || this.#isIsolated);
  }
}

/** Returns the user-facing cause of the taint, and its remedy. */
export function taintProblem(view: View, peers: readonly OverlayPeer[]): string {
  return `this outbound-only machine is outside the overlay network, and takes only replicas that tolerate the taint ${noOverlayTaint}: ${causeOf(view, peers)}`;
}

function causeOf(view: View, peers: readonly OverlayPeer[]): string {
  const own = ownProblem(view);
  if (own !== undefined) return own;
  const reachable = peers.filter(({ nat }) => nat === "local");
  if (reachable.length === 0) return "no reachable machine is in the overlay network";
  const peer = reachable.find(({ key }) => key !== undefined);
  if (peer === undefined)
    return "no reachable machine uses WireGuard; install the wireguard-tools package on them, and wireguard-go if their kernels lack WireGuard";
  const path = view.paths?.find(({ node }) => node === peer.node);
  if (path === undefined) return "waiting for the first reply over WireGuard";
  return `no machine replies over WireGuard; allow outbound UDP here, and inbound UDP port ${path.port} on ${peer.name} (${path.address}) and the other reachable machines`;
}

/** Returns the reason why this machine itself has no tunnel or no WireGuard. */
function ownProblem({ problem, plain = [] }: View): string | undefined {
  const reason = plain.find(({ peer }) => peer === undefined)?.reason;
  return problem ?? (reason && `a path through NAT needs WireGuard, but ${reason}`);
}
