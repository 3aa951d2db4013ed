/**
 * Rotation of the key for secrets. Each key change has a new key. A chain from an earlier release may still use
 * its first key, and switches before the next encryption. See docs/internals/protocols/trust.md.
 */
import * as v from "valibot";
import { isSecretKeyRotated, type KeyChain } from "../../../model/fleet/key-chain.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { divergedKeysSchema, rotationCountOf } from "../../../wire/membership/key-chain.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { FileSeal } from "../../identity/file-seal.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";

export interface SecretKeysPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: Peers;
  readonly keyring: Keyring;
  readonly seal: FileSeal;
  readonly discovery: Pick<Discovery, "sample">;
  readonly membership: Pick<Membership, "isSettled" | "refusal">;
  /** Fetches and adopts a member's chain. */
  readonly fetchKeys: (from: NodeId) => Promise<void>;
}

type State = v.InferOutput<typeof methods.secretKeys.request>;

const fanout = 4;
const timeoutMs = 1_000;
/** For this long after a member's timeout, a request waits only `shortWaitMs` for that member. */
const timedOutMs = 3_000;
const shortWaitMs = 20;
const searchWaitMs = 5_000;
const pollMs = 100;
const spreadMs = 10_000;

export class SecretKeys {
  readonly #ports: SecretKeysPorts;
  readonly #timedOutAt = new Map<NodeId, number>();
  #turn = 0;
  #cancel = (): void => {};

  constructor(ports: SecretKeysPorts) {
    this.#ports = ports;
    ports.peers.handle(methods.secretKeys, async (from, state) => {
      await this.#merge(from, state);
      return this.#state();
    });
    ports.keyring.listen(() => this.#spreadLater());
    if (ports.keyring.mark !== undefined) this.#spreadLater();
  }

  close(): void {
    this.#cancel();
  }

  /**
   * Compares keys with other members. Call this before encrypting a secret. Returns a problem if a forgotten
   * machine could read the secret, or if too few machines have the key to keep it through a failure.
   */
  async refresh(): Promise<Problem | undefined> {
    const { keyring, membership, clock } = this.#ports;
    // A node that has just started can call no member until it has found its fleet.
    for (let ms = 0; ms < searchWaitMs && !membership.isSettled; ms += pollMs) await pause(clock, pollMs);
    let marks = await this.#compare();
    const isDue = keyring.mark !== undefined && !isSecretKeyRotated(keyring.chain);
    if (isDue && membership.isSettled) {
      await keyring.addSecretKeys({ isRotated: true }).catch((error: unknown) => this.#warn(error));
      if (!isSecretKeyRotated(keyring.chain)) return staleProblem;
      marks = await this.#compare();
    }
    const live = this.#others().filter(({ status }) => status === "alive");
    const held = live.map(({ id, meta }) => marks.get(id) ?? meta.keys);
    if ([...held, ...marks.values()].some((mark) => this.#isNewer(mark))) return staleProblem;
    if (live.length === 0 && membership.refusal.reason !== undefined) return staleProblem;
    if (!isSecretKeyRotated(keyring.chain)) return isDue ? staleProblem : undefined;
    const holders = held.filter((mark) => mark === keyring.mark).length;
    return holders * 2 >= Math.min(live.length, fanout) ? undefined : unsharedProblem;
  }

  /** Fetches the key of a stored secret if this node lacks it. Returns a problem if the key is still missing. */
  async fetchKeyOf(sealed: string, subject: string): Promise<Problem | undefined> {
    const { seal } = this.#ports;
    if (!seal.lacksKeyOf(sealed)) return undefined;
    await this.#compare();
    const message = `${subject} is encrypted with a rotated key that this machine does not have`;
    const next =
      "try again, or use another machine; if no machine has the key, remove the value and set it again";
    return seal.lacksKeyOf(sealed) ? { code: "unreachable", message, next } : undefined;
  }

  #others(): readonly MemberRecord[] {
    const { discovery, peers } = this.#ports;
    return discovery.sample().filter(({ id, status }) => id !== peers.self && status !== "left");
  }

  #isNewer(mark: string | undefined): boolean {
    return rotationCountOf(mark) > rotationCountOf(this.#ports.keyring.mark);
  }

  /** Exchanges the state with a few members, and returns the chain IDs of those that responded. */
  async #compare(): Promise<ReadonlyMap<NodeId, string | undefined>> {
    const start = fanout * this.#turn++;
    const some = (list: readonly MemberRecord[]) =>
      list.filter((_, at) => (at + start) % list.length < fanout);
    const others = this.#others();
    const live = others.filter(({ status }) => status === "alive");
    const asked = [
      ...some(live),
      // A node that missed a key change cannot decrypt gossip, and therefore takes the others for dead.
      ...(live.length * 2 >= others.length ? [] : some(others.filter(({ status }) => status !== "alive"))),
    ];
    const marks = new Map<NodeId, string | undefined>();
    const { clock, peers } = this.#ports;
    const now = clock.now();
    for (const [id, at] of this.#timedOutAt) if (now > at + timedOutMs) this.#timedOutAt.delete(id);
    const exchange = async (id: NodeId): Promise<void> => {
      const state = await peers.call(id, methods.secretKeys, this.#state(), timeoutMs).catch(() => undefined);
      if (state !== undefined) {
        this.#timedOutAt.delete(id);
        marks.set(id, state.mark);
        await this.#merge(id, state);
      } else if (clock.now() > now + timeoutMs / 2) this.#timedOutAt.set(id, clock.now());
    };
    await Promise.all(
      asked.map(async ({ id }) => {
        const exchanged = exchange(id);
        if (this.#timedOutAt.has(id)) await pause(clock, shortWaitMs);
        if (!this.#timedOutAt.has(id)) await exchanged;
      }),
    );
    return marks;
  }

  #state(): State {
    const { chain, mark } = this.#ports.keyring;
    const diverged = chain.divergedKeys && newestOnly(chain).seal(JSON.stringify(chain.divergedKeys), "keys");
    return { isRotated: isSecretKeyRotated(chain), ...omitUndefined({ mark, diverged }) };
  }

  async #merge(from: NodeId, { mark, isRotated, diverged }: State): Promise<void> {
    const { keyring, fetchKeys } = this.#ports;
    try {
      if (this.#isNewer(mark)) await fetchKeys(from);
      const text = diverged && newestOnly(keyring.chain).open(diverged);
      await keyring.addSecretKeys({ isRotated, keys: v.parse(divergedKeysSchema, JSON.parse(text ?? "[]")) });
    } catch (error) {
      this.#warn(error);
    }
  }

  #warn(error: unknown): void {
    this.#ports.logger.warn("failed to update the keys for secrets", { error: String(error) });
  }

  /** Keeps comparing while this node has, or may lack, state that gossip does not announce. */
  #spreadLater(): void {
    const { clock, keyring } = this.#ports;
    this.#cancel();
    this.#cancel = clock.at(clock.now() + spreadMs, () => {
      if (keyring.chain.divergedKeys !== undefined || !isSecretKeyRotated(keyring.chain))
        void this.#compare();
      this.#spreadLater();
    });
  }
}

/**
 * Returns an encryption that only the nodes with the newest keys can undo. Its key is not a key for secrets, so
 * no API request can decrypt the result.
 */
function newestOnly({ founding, changes }: KeyChain): FileSeal {
  const datagramKey = `${(changes.at(-1) ?? founding).datagramKey}01`;
  return new FileSeal(() => ({ founding: { ...founding, datagramKey }, changes: [] }));
}

const staleProblem: Problem = {
  code: "unreachable",
  message: "nothing was changed: this machine does not have the fleet's newest key for secrets yet",
  next: "try again in a few seconds, or on another machine; the agent's log says if the key cannot be fetched or stored",
};

const unsharedProblem: Problem = {
  code: "unreachable",
  message: "nothing was changed: too few machines have stored the fleet's newest key for secrets",
  ...advise`check with ${{ kind: "list-nodes" }} that the other machines are healthy, and try again`,
};
