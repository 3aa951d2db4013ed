/**
 * Fleet-wide listing and revocation of invites. Any fleet member accepts any invite, so every member must
 * know about revocations. Reachable members are notified immediately. A member may have missed the revocation
 * or joined later, so it queries a few others before it admits a machine.
 *
 * The creator also revokes an invite at the end of its lifetime, so that no wrong clock makes it valid again.
 */
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { InvitesView, MadeInvite } from "../../../model/views.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { jsonAs } from "../../../wire/encoding/codec.ts";
import { knownInvitesSchema, type KnownInvites } from "../../../wire/membership/invites.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { ExpiringInvite, InviteStore } from "../../identity/invite-store.ts";
import { inviteTtlMsMax, type Invite } from "../../identity/invite.ts";
import { queryMembers, queryTimeoutMs } from "../../peers/query-members.ts";
import type { Peers } from "../../peers/peers.ts";
import { unreachableIn } from "../listings.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { PersistedRecordPorts } from "../../turn/persisted-record.ts";
import { Lifetimes } from "./lifetimes.ts";

export interface FleetInvitesPorts extends PersistedRecordPorts {
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly inviteStore: InviteStore;
  readonly keyring: Pick<Keyring, "listen">;
}

/** Number of members to query: enough that one of them has probably seen the revocation. */
const queriedMax = 5;
/** An invite that was created this far in the future shows that a clock is wrong. */
const clockErrorMs = 600_000;

const validIn = ({ json }: { readonly json: string }): KnownInvites["good"] =>
  jsonAs(knownInvitesSchema, json).good;

export class FleetInvites {
  readonly #ports: FleetInvitesPorts;
  readonly #lifetimes: Lifetimes<MadeInvite>;
  /** Resolves once all invites from before the last key rotation have been revoked. */
  #revocation: Promise<void> = Promise.resolve();

  constructor(ports: FleetInvitesPorts) {
    this.#ports = ports;
    const { peers, inviteStore, clock, keyring, logger } = ports;
    this.#lifetimes = new Lifetimes(ports, {
      subject: "invites",
      list: () => inviteStore.created(),
      describe: ({ id, madeAtMs, expiresAtMs }) => ({
        key: `${id} ${madeAtMs}`,
        lifetimeMs: expiresAtMs - madeAtMs,
      }),
      end: (ended) => this.#end(ended),
    });
    inviteStore.listen(() => this.#lifetimes.check());
    this.#lifetimes.check();
    keyring.listen(() => {
      this.#revocation = this.#revocation
        .then(() => this.#revokeOwn())
        .catch((error: unknown) =>
          logger.warn("failed to revoke the invites from before the key rotation", { error: String(error) }),
        );
    });
    ports.discovery.serve(methods.invites, (response) => validIn(response).length > 0);
    ports.discovery.serve(methods.takeBackInvite, () => false);
    peers.handle(methods.invites, async () => ({ json: JSON.stringify(await this.#known()) }));
    peers.handle(methods.takeBackInvite, async (_from, invite) => {
      await inviteStore.revoke(invite, clock.wallMs());
      return {};
    });
  }

  close(): void {
    this.#lifetimes.close();
  }

  async #end(ended: readonly MadeInvite[]): Promise<void> {
    const { inviteStore, discovery, clock } = this.#ports;
    for (const { id, expiresAtMs, once } of ended) {
      await inviteStore.end({ id, expiresAtMs }, clock.wallMs());
      // No other member accepts a single-use invite. A member that misses this query asks before it admits.
      if (!once) await discovery.query(methods.takeBackInvite, { id, expiresAtMs }).catch(() => undefined);
    }
  }

  /** Revokes this node's invites, because they were signed with a key that the fleet has replaced. */
  async #revokeOwn(): Promise<void> {
    const { inviteStore, clock } = this.#ports;
    const nowMs = clock.wallMs();
    for (const invite of await inviteStore.listValid(-Infinity)) await inviteStore.revoke(invite, nowMs);
  }

  async list(): Promise<InvitesView> {
    const found = await this.#ports.discovery.query(methods.invites, {});
    const invites = found.rows.flatMap(({ member, response }) =>
      validIn(response).map((one) => ({ ...one, node: member.id, nodeName: member.name })),
    );
    return {
      invites: invites.toSorted((a, b) => a.madeAtMs - b.madeAtMs),
      unreachable: [...unreachableIn(found), ...(found.isTruncated ? ["machines beyond the row limit"] : [])],
    };
  }

  /** Revokes an invite. `wanted` is its ID, or an ID prefix of a listed invite. Rejects with ProblemError. */
  async revoke(wanted: string): Promise<{ readonly id: string; readonly unreachable: readonly string[] }> {
    const { discovery, clock, inviteStore } = this.#ports;
    const invite = await this.#find(wanted);
    await inviteStore.revoke(invite, clock.wallMs());
    return {
      id: invite.id,
      unreachable: unreachableIn(await discovery.query(methods.takeBackInvite, invite)),
    };
  }

  async isRevoked(id: string): Promise<boolean> {
    const { discovery, peers, clock, inviteStore } = this.#ports;
    const isIn = (list: readonly ExpiringInvite[]): boolean => list.some((one) => one.id === id);
    if (isIn(await inviteStore.revoked())) return true;
    // With a partial view, the neighbours are as likely to know of a revocation as any other members.
    const others = discovery
      .sample()
      .filter((one) => one.id !== peers.self && one.status === "alive")
      // Sort by node ID, starting after the invite's ID, so that every member queries the same nodes for a
      // given invite.
      .toSorted((a, b) => Number(b.id > id) - Number(a.id > id) || (a.id < b.id ? -1 : 1));
    const { responses } = await queryMembers(others.slice(0, queriedMax), (one) => this.#knownTo(one.id));
    const found = responses.flatMap(({ takenBack }) => takenBack).find((one) => one.id === id);
    if (found !== undefined) await inviteStore.revoke(found, clock.wallMs());
    return found !== undefined;
  }

  /**
   * Returns true if this node's clock says too little about the invite, and the creator does not confirm it.
   * The invite then comes from the future, or this node may have dropped its revocation.
   */
  async isInDoubt(invite: Pick<Invite, "id" | "expiresAtMs" | "madeAtMs">): Promise<boolean> {
    const { clock, inviteStore } = this.#ports;
    const { madeAtMs = invite.expiresAtMs - inviteTtlMsMax } = invite;
    if (madeAtMs <= clock.wallMs() + clockErrorMs && !(await inviteStore.mayBeDropped(invite))) return false;
    const isIn = (list: readonly MadeInvite[]): boolean => list.some(({ id }) => id === invite.id);
    return !isIn(await inviteStore.created()) && !isIn((await this.list()).invites);
  }

  async #find(wanted: string): Promise<ExpiringInvite> {
    const { invites } = await this.list();
    const found = invites.filter(({ id }) => id.startsWith(wanted));
    const [only] = found;
    if (only !== undefined && found.length === 1) return { id: only.id, expiresAtMs: only.expiresAtMs };
    // Accept a full ID that is not listed, because the member that created the invite may be gone.
    if (/^[0-9a-f]{32}$/.test(wanted))
      return { id: wanted, expiresAtMs: this.#ports.clock.wallMs() + inviteTtlMsMax };
    throw new ProblemError({
      code: found.length === 0 ? "not-found" : "invalid-request",
      message: `${found.length === 0 ? "no" : "more than one"} invite begins with ${wanted}`,
      ...advise`list them with ${{ kind: "list-invites" }}; you can also pass the token itself`,
    });
  }

  async #knownTo(id: string): Promise<KnownInvites> {
    const { peers } = this.#ports;
    return jsonAs(knownInvitesSchema, (await peers.call(id, methods.invites, {}, queryTimeoutMs)).json);
  }

  async #known(): Promise<KnownInvites> {
    const { inviteStore, clock } = this.#ports;
    await this.#revocation;
    return { good: await inviteStore.listValid(clock.wallMs()), takenBack: await inviteStore.revoked() };
  }
}
