/**
 * The steps of a key rotation that differ with partial views. A query counts the majority, and each node
 * keeps its own allowlist. The keys never travel in a query, because a query reaches unknown members.
 */
import * as v from "valibot";
import type { Authority, KeyChain } from "../../../model/fleet/key-chain.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { pause } from "../../../ports/clock.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { proposalOf } from "../../../wire/membership/key-chain.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { countSchema } from "../../../wire/schemas/scalars.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import { Ages } from "../../turn/ages.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";
import type { WitnessList } from "../witnesses/witness-list.ts";

export interface PartialRotationPorts extends PersistedRecordPorts {
  readonly membership: Pick<Membership, "allKnownMembers" | "knownNodes" | "listen">;
  readonly discovery: Discovery;
  readonly witnessList: Pick<WitnessList, "absent">;
  readonly peers: Peers;
  readonly keyring: Keyring;
}

/** The number of distant members to which each node sends new keys. Neighbours fetch the keys. */
const fanout = 3;
/** The query may take half of this time. The other half lets the keys reach a majority. */
export const partialAgreementTtlMs = 60_000;
const queryMsMax = partialAgreementTtlMs / 2;
const sampleMs = 30_000;
/** A partition drops the other side from its ring, so a majority refers to the largest recent census. */
const peakKeptMs = 24 * 3_600_000;
const peakSchema = v.object({ size: countSchema, hour: countSchema });
const confirmAttempts = 5;
const confirmPauseMs = 1_000;
const proposalsMax = 64;

/** The nodes that this node knew when it was asked to agree to a key change. */
interface Allowlist {
  readonly near: readonly NodeId[];
  readonly distant: readonly NodeId[];
}

export class PartialRotation {
  readonly #ports: PartialRotationPorts;
  readonly #record: PersistedRecord<v.InferOutput<typeof peakSchema>>;
  readonly #closing = new AbortController();
  /** `size` includes the forgotten machines. */
  #peak = { size: 0, hour: 0 };
  /**
   * Keyed by the digest of the proposed keys. `at` is the time of the request, which a forgotten machine can
   * repeat later to a node that missed the change.
   */
  readonly #allowlists = new Map<string, Allowlist & { readonly at: number }>();

  constructor(ports: PartialRotationPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "peak-size",
      schema: peakSchema,
      subject: "fleet size",
    });
    ports.discovery.serve(methods.agreeOnKeys, ({ isAgreed }) => !isAgreed);
    ports.discovery.serve(methods.keysState, ({ isDifferent }) => isDifferent);
    ports.peers.handle(methods.keysState, (_from, { mark, size = Infinity }) => ({
      isDifferent: this.#size > size || (mark !== undefined && mark !== ports.keyring.mark),
      size: this.#size,
    }));
    void this.#trackPeak();
  }

  close(): void {
    this.#closing.abort();
    this.#record.close();
  }

  /** The members outside the view to which this node passes new keys. */
  get distant(): readonly NodeId[] {
    const newest = this.#ports.keyring.chain.changes.at(-1);
    return newest === undefined ? [] : this.#allowlistOf(newest).distant;
  }

  /** Counts the machines that are up, and all that remain after one is forgotten. */
  async count(): Promise<{
    readonly up: number;
    readonly staying: number;
    readonly away: readonly string[];
  }> {
    const size = this.#size;
    const found = await this.#ports.discovery.query(methods.keysState, { size });
    const all = Math.max(size, found.responded + found.silent, ...found.rows.map((row) => row.response.size));
    return { up: found.responded, staying: Math.max(found.responded, all - 1), away: found.unreachable };
  }

  /** Returns the number of members that agree. */
  async requestAgreement(isOver: boolean, keys?: Authority): Promise<number> {
    const { discovery, keyring, peers, clock } = this.#ports;
    const lateAt = clock.now() + queryMsMax;
    const proposal = keys && proposalOf(keys);
    const request = { ...omitUndefined({ mark: keyring.mark, proposal }), isOver, by: peers.self };
    const { responded, rows, isTruncated } = await discovery.query(methods.agreeOnKeys, request);
    return isTruncated || clock.now() > lateAt ? 0 : responded - rows.length;
  }

  /** Records the allowlist for a proposed key change. */
  prepare(proposal: string): void {
    const { membership, discovery, peers, clock } = this.#ports;
    const distant: NodeId[] = [];
    this.#allowlists.set(proposal, {
      near: membership.knownNodes().map(({ id }) => id),
      distant,
      at: clock.now(),
    });
    for (const old of [...this.#allowlists.keys()].slice(0, -proposalsMax)) this.#allowlists.delete(old);
    for (let at = 0; at < fanout; at += 1)
      void discovery.nearest(sha256Hex(`${peers.self} ${at}`).slice(0, 32), fanout).then((members) => {
        const found = members?.find(({ status }) => status === "alive");
        if (found !== undefined) distant.push(found.id);
      });
  }

  /** Returns the time since the agreement on each change. The wall clock serves only if this node has no list. */
  agesOf({ changes }: KeyChain): readonly number[] {
    const { clock } = this.#ports;
    return changes.map((change) => {
      const at = this.#allowlists.get(proposalOf(change))?.at;
      return Math.max(
        0,
        Math.round(at === undefined ? clock.wallMs() - change.forgotten.atMs : clock.now() - at),
      );
    });
  }

  /** Returns the chain with this node's allowlists. A node that missed the agreement allows no old certificate. */
  withOwnAllowlists({ founding, changes }: KeyChain, agesMs: readonly number[] = []): KeyChain {
    const held = this.#ports.keyring.chain.changes;
    const listed = changes.map((change, at) => {
      const proposal = proposalOf(change);
      const queryEndedAt = this.#ports.clock.now() - (agesMs[at] ?? 0) + queryMsMax;
      if (at >= held.length && (this.#allowlists.get(proposal)?.at ?? 0) > queryEndedAt)
        this.#allowlists.delete(proposal);
      const { near, distant } = this.#allowlistOf(change);
      return { ...change, known: held[at]?.known ?? [...near, ...distant] };
    });
    return { founding, changes: listed };
  }

  #allowlistOf(keys: Authority): Allowlist {
    return this.#allowlists.get(proposalOf(keys)) ?? { near: [], distant: [] };
  }

  /** Waits for the keys to spread, and returns descriptions of the machines that have not confirmed them. */
  async unconfirmed(up: number): Promise<readonly string[]> {
    const { discovery, keyring, clock } = this.#ports;
    const request = omitUndefined({ mark: keyring.mark });
    const rest = "each machine that did not respond";
    let names = [rest];
    for (let attempt = 0; attempt < confirmAttempts; attempt += 1) {
      await pause(clock, confirmPauseMs);
      const found = await discovery.query(methods.keysState, request).catch(() => undefined);
      if (found === undefined) continue;
      // A member without the keys still reports the forgotten machine as unreachable.
      const forgotten = found.rows.length > 0 ? keyring.forgotten.at(-1)?.name : undefined;
      const away = found.unreachable.filter((name) => name !== forgotten);
      names = [...found.rows.map(({ member }) => member.name), ...away].toSorted();
      if (found.coverage < 1 || found.isTruncated || found.silent > found.unreachable.length)
        names.push(rest);
      if (found.rows.length === 0 && found.responded >= up) break;
    }
    return names;
  }

  get #size(): number {
    return Math.max(0, this.#peak.size - this.#ports.keyring.forgotten.length);
  }

  async #trackPeak(): Promise<void> {
    const { discovery, keyring, clock } = this.#ports;
    const ages = new Ages(this.#ports, "peak-size");
    this.#peak = (await this.#record.read()) ?? this.#peak;
    for (const { signal } = this.#closing; !signal.aborted; await pause(clock, sampleMs, signal)) {
      const { alive, suspect } = discovery.census().counts;
      const size = alive + suspect + keyring.forgotten.length;
      const hour = Math.floor(clock.wallMs() / 3_600_000);
      const above = size < this.#peak.size ? [this.#peak] : [];
      const expired = await ages.olderThan(peakKeptMs, above, (peak) => ({
        key: `${peak.size} ${peak.hour}`,
      }));
      // A witness that no quorum has retired may be on the other side of a partition.
      const mayShrink = expired.length > 0 && this.#ports.witnessList.absent().length === 0;
      if (above.length === 0 || mayShrink) this.#peak = { size, hour };
      this.#record.saveInBackground(() => this.#peak);
    }
  }
}
