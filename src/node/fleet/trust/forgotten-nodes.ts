/**
 * Permanent removal of machines by key rotation. To forget a machine, a node generates new fleet keys,
 * distributes them to the other fleet members, and activates them itself once another member has them. A
 * member that was away sees an unknown key fingerprint in gossip and fetches the keys.
 * docs/internals/protocols/trust.md has the invariants.
 */
import type { ForgetOptions, ForgottenView } from "../../../api/fleet.ts";
import { advise, commandName } from "../../../model/problems/advice-text.ts";
import { idPattern, type NodeId } from "../../../model/ids.ts";
import {
  isSecretKeyRotated,
  withSecretKeys,
  isFull,
  isKnownTo,
  sharedChain,
  textOf,
  type Authority,
  type ForgottenNode,
  type KeyChain,
} from "../../../model/fleet/key-chain.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { pause } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { allowlistMax, keyChainIdOf, rotationCountOf } from "../../../wire/membership/key-chain.ts";
import { findMember } from "../node-settings/run-on-node.ts";
import type { Witness } from "../../../model/fleet/witness.ts";
import { absentWitnesses, type WitnessQueryPorts } from "../witnesses/queries.ts";
import { nodeToForget } from "./node-to-forget.ts";
import { partialAgreementTtlMs, PartialRotation, type PartialRotationPorts } from "./partial-rotation.ts";
import type { SecretKeys } from "./secret-keys.ts";
import { checkClient } from "../../peers/deadlines.ts";

/** How many members have agreed to a key change, and the machines that they know. */
interface Agreement {
  readonly count: number;
  readonly known: readonly NodeId[];
}

export interface ForgottenNodesPorts extends PartialRotationPorts {
  readonly witnessList: WitnessQueryPorts["witnessList"];
  readonly secretKeys: Pick<SecretKeys, "refresh">;
  /**
   * Abandons the node's volume data, so that no deployment waits for that data. Resolves with the names of
   * the deployments that could not be notified.
   */
  readonly giveUp: (
    node: NodeId,
    options: ForgetOptions,
  ) => Promise<Pick<ForgottenView, "waiting" | "notes">>;
}

/**
 * Timeout for sending the keys. It is long, because the receiver writes the keys to its disk before it
 * responds.
 */
const distributeTimeoutMs = 5_000;
const requestTimeoutMs = 1_000;
/**
 * How long a fleet member that has agreed to a key rotation refuses to agree to another. The time is enough
 * to generate and distribute the keys.
 */
const agreementTtlMs = 10_000;
const agreementTimeoutMs = 8_000;
const retryMs = 1_000;
const resendMs = 30_000;

export class ForgottenNodes {
  readonly #ports: ForgottenNodesPorts;
  readonly #partial: PartialRotation | undefined;
  #agreed: { readonly by: NodeId; readonly untilMs: number } | undefined;
  #isCatchingUp = false;
  #isClosed = false;
  #cancelResend = (): void => {};

  constructor(ports: ForgottenNodesPorts) {
    this.#ports = ports;
    const { peers, keyring, membership } = ports;
    this.#partial = ports.discovery.isPartial ? new PartialRotation(ports) : undefined;
    peers.handle(methods.agreeOnKeys, (from, { mark, isOver, by = from, proposal }) => {
      if (isOver === true) return { isAgreed: this.#release(by) };
      if (mark === keyring.mark && proposal !== undefined) this.#partial?.prepare(proposal);
      const known = this.#partial ? {} : { known: membership.knownNodes().map(({ id }) => id) };
      return { isAgreed: this.#agree(by, mark), ...known };
    });
    peers.handle(methods.keys, async (from, { chain, changeAgesMs }) => {
      const held = keyring.chain;
      if (chain !== undefined) await this.#adoptKeys({ chain, changeAgesMs }, from);
      // Send the keys only to nodes that the last rotation lists as members. The caller may have been
      // forgotten after it sent the request (invariant T13 in docs/internals/protocols/trust.md).
      if (!isKnownTo(keyring.chain, from)) throw new Error("the calling machine must join the fleet again");
      // The caller was authenticated under `held`, so it gets no keys that another node has sent since.
      return this.#messageOf(chain && textOf(chain) === textOf(keyring.chain) ? keyring.chain : held);
    });
    membership.listen((event) => {
      if (event.kind === "member-joined" || event.kind === "member-updated") this.#compare(event.member);
    });
    keyring.listen(() => this.#sendKeys(this.#partial?.distant ?? []));
    if (keyring.mark !== undefined) this.#sendKeys([]);
  }

  close(): void {
    this.#cancelResend();
    this.#isClosed = true;
    this.#partial?.close();
  }

  /**
   * Forgets a machine. `wanted` is the machine's name or a prefix of its ID. If the machine is already
   * forgotten, only the abandoning of its volume data is repeated.
   */
  async forget(wanted: string, options: ForgetOptions): Promise<Outcome<ForgottenView, Problem>> {
    const { membership, keyring, peers, clock, giveUp, secretKeys } = this.#ports;
    const known = { members: membership.allKnownMembers(), acquaintances: membership.knownNodes() };
    const absent = await absentWitnesses(this.#ports);
    let target = wanted;
    if (this.#partial !== undefined) {
      const member = await findMember(this.#ports.discovery, wanted, ["alive", "suspect", "dead", "left"]);
      const isKnown = [...keyring.forgotten, ...absent].some(
        ({ id, name }) => name === wanted || id.startsWith(wanted),
      );
      if (member.ok) target = member.value.id;
      else if (member.error.code !== "not-found" || !(isKnown || idPattern.test(wanted))) return member;
      known.acquaintances = known.members = member.ok ? [member.value] : [];
    }
    const met = new Set(known.acquaintances.map(({ id }) => id));
    const acquaintances = [...known.acquaintances, ...absent.filter(({ id }) => !met.has(id))];
    const found = nodeToForget(target, {
      ...known,
      acquaintances,
      forgotten: keyring.forgotten,
      self: peers.self,
    });
    if (!found.ok) return found;
    const { id, name } = found.value;
    const forgotten = { id, name, atMs: clock.wallMs() };
    const changed = keyring.isForgotten(id) ? ok([]) : await this.#rotateKeys(forgotten, absent, options);
    if (!changed.ok) return changed;
    // The keys have changed, so a refused listing of all deployments must not look like a refused command.
    const data = await giveUp(id, options).catch((error: unknown) => {
      if (this.#partial === undefined || !(error instanceof ProblemError)) throw error;
      return { waiting: [], notes: [`deployments may still wait for data on ${name}: ${error.message}`] };
    });
    // An earlier release may have forgotten the machine without rotating the key for secrets.
    if (!isSecretKeyRotated(keyring.chain)) await secretKeys.refresh();
    const secretKey = { isRotated: isSecretKeyRotated(keyring.chain), waitsFor: [] };
    return ok({ node: id, name, untold: changed.value, secretKey, ...data });
  }

  async fetchKeys(from: NodeId): Promise<void> {
    const response = await this.#ports.peers.call(from, methods.keys, {}, distributeTimeoutMs);
    await this.#adoptKeys(response, from);
  }

  /** Rotates the keys. Resolves with the names of the members that have not received the new keys yet. */
  async #rotateKeys(
    forgotten: ForgottenNode,
    absent: readonly Witness[],
    { force, isGivenUp }: ForgetOptions,
  ): Promise<Outcome<readonly string[], Problem>> {
    const { membership, keyring, peers } = this.#ports;
    if (isFull(keyring.chain)) return refused(fullChainProblem(keyring.chain));
    const staying = membership
      .allKnownMembers()
      .filter(({ id, status }) => status !== "left" && id !== forgotten.id && !keyring.isForgotten(id));
    const alive = staying.filter(({ status }) => status === "alive");
    const away = staying.filter(({ status }) => status !== "alive").map(({ name }) => name);
    const partial = this.#partial;
    const isOff = ({ id }: { readonly id: NodeId }): boolean => this.#ports.discovery.isOff(id);
    const all = partial ? await partial.count() : { up: alive.length, staying: staying.length, away };
    const listed = { ...all, staying: Math.max(all.up, all.staying - staying.filter(isOff).length) };
    // The member list and the census drop the other side of a long partition, and the witness lists do not.
    const lost = absent.filter(
      (one) => one.id !== forgotten.id && !isOff(one) && !alive.some(({ id }) => id === one.id),
    );
    const isLonger = listed.up + lost.length > listed.staying;
    const count = isLonger
      ? { up: listed.up, staying: listed.up + lost.length, away: lost.map(({ name }) => name).toSorted() }
      : listed;
    if (!force && count.up * 2 <= count.staying) return refused(minorityProblem(count));
    const wanted = Math.floor((force ? count.up : count.staying) / 2) + 1;
    const queried = alive.map(({ id }) => id);
    const keys = partial && (await keyring.createAuthority());
    const agreement = await this.#untilAgreed(queried, wanted, keys);
    if (agreement === undefined) return refused(concurrentRotationProblem);
    if (keyring.isForgotten(forgotten.id)) {
      // Another node has forgotten the machine in the meantime.
      await this.#requestAgreement(queried, true);
      return ok([]);
    }
    const known = new Set([peers.self, ...membership.knownNodes().map(({ id }) => id), ...agreement.known]);
    const ids = [...known]
      .filter((id) => id !== forgotten.id && !keyring.isForgotten(id))
      .slice(0, allowlistMax);
    const chain = sharedChain(await keyring.without(forgotten, partial ? [] : ids.toSorted(), keys));
    await checkClient({ isGivenUp });
    const untold = await this.#distributeKeys(withSecretKeys(chain, { isRotated: true }), alive);
    if (untold === undefined) return refused(keysNotAcceptedProblem);
    return ok(partial ? await partial.unconfirmed(count.up) : [...untold, ...away].toSorted());
  }

  /**
   * Retries until `wanted` fleet members agree that this node rotates the keys. The agreement serializes
   * concurrent rotations, because a fleet must have a single newest key.
   */
  async #untilAgreed(
    queried: readonly NodeId[],
    wanted: number,
    keys?: Authority,
  ): Promise<Agreement | undefined> {
    const { clock, peers } = this.#ports;
    const end = clock.now() + agreementTimeoutMs;
    // The pause depends on the node ID, so that two nodes do not collide repeatedly.
    const pauseMs = 100 + Number.parseInt(peers.self.slice(0, 2), 16) * 2;
    for (;;) {
      const agreement = await this.#requestAgreement(queried, false, keys);
      if (agreement.count >= wanted) return agreement;
      await this.#requestAgreement(queried, true);
      if (clock.now() >= end || this.#isClosed) return undefined;
      await pause(clock, pauseMs);
    }
  }

  /**
   * Asks the members to agree that this node rotates the keys. With `isOver`, releases their agreement
   * instead.
   */
  async #requestAgreement(queried: readonly NodeId[], isOver: boolean, keys?: Authority): Promise<Agreement> {
    if (this.#partial !== undefined)
      return { count: await this.#partial.requestAgreement(isOver, keys), known: [] };
    const { keyring, peers } = this.#ports;
    const { mark } = keyring;
    const request = { ...omitUndefined({ mark }), ...(isOver ? { isOver } : {}) };
    const responses = await Promise.allSettled(
      peers.callEach(queried, methods.agreeOnKeys, request, requestTimeoutMs),
    );
    const agreed = responses.flatMap((one) =>
      one.status === "fulfilled" && one.value.isAgreed ? one.value : [],
    );
    return { count: agreed.length, known: agreed.flatMap(({ known = [] }) => known) };
  }

  /**
   * Distributes the new keys. Another member must have them before this node activates them, so that the
   * fleet can continue if this node dies. Returns undefined if there are other members and none accepted the
   * keys.
   */
  async #distributeKeys(
    chain: KeyChain,
    alive: readonly MemberRecord[],
  ): Promise<readonly string[] | undefined> {
    const { peers, logger } = this.#ports;
    const untold: string[] = [];
    const others = alive.filter(({ id }) => id !== peers.self);
    const send = async ({ id, name }: MemberRecord): Promise<void> => {
      try {
        const response = await peers.call(id, methods.keys, { chain }, distributeTimeoutMs);
        if (response.chain.changes.length >= chain.changes.length) return;
        throw new Error("the fleet member did not accept the fleet's new keys");
      } catch (error) {
        logger.warn("a node has not received the fleet's new keys yet", {
          member: name,
          error: String(error),
        });
        untold.push(name);
        throw error;
      }
    };
    // Until this node and a relay have the new keys, a relayed call may pass through the forgotten machine.
    const { direct = [], relayed = [] } = Object.groupBy(others, ({ id }) =>
      peers.isDirect(id) ? "direct" : "relayed",
    );
    const taking = direct.map(send);
    const first = Promise.any(taking).then(
      () => true,
      () => others.length === 0,
    );
    const all = Promise.allSettled(taking);
    const isTaken =
      (await first) && ((await this.#adopt(chain)) || this.#ports.keyring.mark === keyChainIdOf(chain));
    this.#agreed = undefined;
    if (!isTaken) return undefined;
    await all;
    await Promise.allSettled(relayed.map(send));
    return untold;
  }

  /**
   * Sends the keys to these nodes, and from then on periodically to the dead members that lack them. A member
   * that was only cut off during a key change cannot decrypt pings, so gossip never reaches it.
   */
  #sendKeys(ids: readonly NodeId[]): void {
    const { peers, keyring, membership, clock } = this.#ports;
    if (this.#isClosed) return;
    const message = this.#messageOf(keyring.chain);
    const allowed = ids.filter((id) => isKnownTo(keyring.chain, id));
    void Promise.allSettled(peers.callEach(allowed, methods.keys, message, distributeTimeoutMs));
    this.#cancelResend();
    this.#cancelResend = clock.at(clock.now() + resendMs, () => {
      const dead = membership.allKnownMembers().filter(({ status }) => status === "dead");
      this.#sendKeys(dead.flatMap(({ id, meta }) => (meta.keys === keyring.mark ? [] : id)));
    });
  }

  #agree(from: NodeId, mark: string | undefined): boolean {
    const { clock, keyring } = this.#ports;
    const isOther = this.#agreed !== undefined && this.#agreed.by !== from;
    if (mark !== keyring.mark || (isOther && clock.now() < (this.#agreed?.untilMs ?? 0))) return false;
    this.#agreed = {
      by: from,
      untilMs: clock.now() + (this.#partial ? partialAgreementTtlMs : agreementTtlMs),
    };
    return true;
  }

  #release(from: NodeId): boolean {
    if (this.#agreed?.by === from) this.#agreed = undefined;
    return false;
  }

  #messageOf(chain: KeyChain) {
    return { chain: sharedChain(chain), ...omitUndefined({ changeAgesMs: this.#partial?.agesOf(chain) }) };
  }

  #adopt(chain: KeyChain, agesMs?: readonly number[]): Promise<boolean> {
    return this.#ports.keyring.adopt(this.#partial?.withOwnAllowlists(chain, agesMs) ?? chain);
  }

  async #adoptKeys(
    {
      chain,
      changeAgesMs,
    }: { readonly chain: KeyChain; readonly changeAgesMs?: readonly number[] | undefined },
    from: NodeId,
  ): Promise<void> {
    const { keyring, logger } = this.#ports;
    const before = keyring.chain.changes.length;
    if (!(await this.#adopt(chain, changeAgesMs))) return;
    this.#agreed = undefined;
    for (const { forgotten } of chain.changes.slice(before))
      logger.warn("a machine was forgotten, and the fleet's keys were rotated", {
        forgotten: forgotten.name,
        from,
      });
  }

  #compare({ id, name, meta }: MemberRecord): void {
    const { keyring, peers, logger } = this.#ports;
    if (id === peers.self || meta.keys === undefined || meta.keys === keyring.mark) return;
    if (rotationCountOf(meta.keys) > rotationCountOf(keyring.mark)) void this.#catchUp();
    else if (rotationCountOf(meta.keys) === rotationCountOf(keyring.mark))
      logger.error(
        "this node and another node have conflicting fleet keys, from separate key rotations: one of the two must join the fleet again",
        {
          member: name,
        },
      );
  }

  /** Fetches keys from members that have newer ones, until no member is ahead. */
  async #catchUp(): Promise<void> {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    const { keyring, peers, membership, clock, logger } = this.#ports;
    const diverged = new Set<string>();
    for (let turn = 0; ; turn += 1) {
      const all = membership
        .allKnownMembers()
        .filter(
          ({ status, meta }) =>
            status === "alive" &&
            rotationCountOf(meta.keys) > rotationCountOf(keyring.mark) &&
            !diverged.has(meta.keys ?? ""),
        );
      const ahead = all[turn % all.length];
      if (ahead === undefined || this.#isClosed) break;
      try {
        const { chain, changeAgesMs } = await peers.call(ahead.id, methods.keys, {}, distributeTimeoutMs);
        const { mark } = keyring;
        await this.#adoptKeys({ chain, changeAgesMs }, ahead.id);
        if (mark !== keyring.mark) continue;
        // The keys were not adopted. Either the member has not activated its new keys yet, or its history of
        // key rotations has diverged from this node's.
        if (
          rotationCountOf(ahead.meta.keys) > rotationCountOf(mark) &&
          chain.changes.length > rotationCountOf(mark)
        ) {
          diverged.add(ahead.meta.keys ?? "");
          logger.error(
            "the fleet's keys have diverged from this node's keys: this node must join the fleet again",
            {
              member: ahead.name,
            },
          );
        }
      } catch (error) {
        logger.debug("failed to fetch the fleet's new keys", { from: ahead.name, error: String(error) });
      }
      await pause(clock, retryMs);
    }
    this.#isCatchingUp = false;
  }
}

function minorityProblem({ up, staying, away }: Awaited<ReturnType<PartialRotation["count"]>>): Problem {
  return {
    code: "no-quorum",
    message: `only ${up} of the ${staying} remaining machines are up, and changing the fleet's keys needs a majority: ${away.join(", ") || "the others"} may be running in another network partition, and would have to rejoin the fleet if both partitions changed the keys`,
    next: "start the machines that are down, or add --lost-are-off if all of them are powered off",
  };
}

function fullChainProblem({ changes }: KeyChain): Problem {
  return {
    code: "conflict",
    message: `nothing was changed: the fleet has forgotten ${changes.length} machines, and has no room for another key change`,
    next: `abandon a lost machine's data with ${commandName("forget-data")}; if the machine was stolen, move the deployments to a new fleet`,
  };
}

const concurrentRotationProblem: Problem = {
  code: "conflict",
  message:
    "nothing was changed: too few machines agreed to change the fleet's keys; another node may be changing the keys at the same time",
  next: "run the command again in a few seconds",
};

const keysNotAcceptedProblem: Problem = withUnknownOutcome({
  code: "unreachable",
  message: "no other machine has confirmed that it accepted the fleet's new keys",
  ...advise`check with ${{ kind: "list-nodes" }} that the other machines are up, and run the command again`,
});
