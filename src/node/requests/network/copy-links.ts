/**
 * Tests the path from the primary of a replicated volume to its secondary, before any volume needs it.
 *
 * The test connects to the last port of the range. A refusal counts as success, because the target's kernel sends
 * it after the firewall has admitted the packet. The target therefore needs no listener, and may run any release.
 */
import { isCause } from "../../../model/causes/parse.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { machineHosts } from "../../../model/fleet/websocket-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import { nodeAddress } from "../../../model/network/address.ts";
import { copyPorts } from "../../../model/network/copy-ports.ts";
import type { CopyLinkView } from "../../../model/network/network-views.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Prober } from "../../../ports/prober.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Network } from "../../network/network.ts";
import type { Peers } from "../../peers/peers.ts";

export interface CopyLinksPorts {
  readonly clock: Clock;
  readonly prober: Prober;
  readonly peers: Peers;
  readonly discovery: Discovery;
  readonly network: Network | undefined;
}

/** Long enough for TCP to retransmit a lost SYN once. */
const connectTimeoutMs = 1_500;
/** An agent that stalls during one attempt must not report a firewall. */
const attempts = 2;
const callTimeoutMs = 5_000;
/** The number of peers that connect back to this node. */
const askedMax = 3;

export class CopyLinks {
  readonly #ports: CopyLinksPorts;
  readonly #self: { readonly id: NodeId; readonly name: string; readonly fleetPrefix: string };
  #running: Promise<readonly CopyLinkView[]> | undefined;

  constructor(ports: CopyLinksPorts, self: { id: NodeId; name: string; fleetPrefix: string }) {
    this.#ports = ports;
    this.#self = self;
    ports.peers.handle(methods.testCopyLink, async (from) => {
      const callers = (await this.#targets()).filter(({ id }) => id === from);
      return { links: await Promise.all(callers.map((member) => this.#connect(member))) };
    });
  }

  /** Tests the links to all known nodes, and from a few of them. Concurrent requests share one test. */
  test(): Promise<readonly CopyLinkView[]> {
    return (this.#running ??= this.#test().finally(() => (this.#running = undefined)));
  }

  async #test(): Promise<readonly CopyLinkView[]> {
    const targets = await this.#targets();
    const inbound = targets.slice(0, askedMax).map(({ id }) =>
      this.#ports.peers.call(id, methods.testCopyLink, {}, callTimeoutMs).then(
        ({ links }) => links,
        () => [],
      ),
    );
    return (await Promise.all([...targets.map((member) => this.#connect(member)), ...inbound])).flat();
  }

  /** Omits nodes whose tunnel does not work, because the network view already reports them. */
  async #targets(): Promise<readonly MemberRecord[]> {
    const { network, discovery } = this.#ports;
    const { paths = [] } = (await network?.overlayView()) ?? {};
    const replying = new Set(
      paths.flatMap(({ node, roundTripMs }) => (roundTripMs === undefined ? [] : node)),
    );
    return discovery
      .sample()
      .filter(({ id, status }) => id !== this.#self.id && status === "alive")
      .filter((member) =>
        this.#usesOverlay(member)
          ? replying.has(member.id)
          : member.meta.relays === undefined && machineHosts(member.addresses).length > 0,
      );
  }

  #usesOverlay({ meta }: MemberRecord): boolean {
    return this.#ports.network?.block !== undefined && (meta.block ?? meta.farBlock) !== undefined;
  }

  async #connect(member: MemberRecord): Promise<CopyLinkView> {
    const { clock, prober } = this.#ports;
    const usesOverlay = this.#usesOverlay(member);
    const address = usesOverlay
      ? nodeAddress(this.#self.fleetPrefix, member.id, "machine")
      : (machineHosts(member.addresses)[0] ?? "");
    let passes = false;
    for (let attempt = 0; attempt < attempts && !passes; attempt++) {
      const timeout = new AbortController();
      const cancel = clock.at(clock.now() + connectTimeoutMs, () => timeout.abort());
      const result = await prober.probe({ kind: "tcp", port: copyPorts.last }, [address], timeout.signal);
      cancel();
      passes = result.isHealthy || isCause(result.detail, "connection-refused");
    }
    return { from: this.#self.name, to: member.name, usesOverlay, passes };
  }
}
