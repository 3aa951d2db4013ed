/**
 * The invites that a node keeps on disk: those that it created, its single-use invites with the machines that
 * used them, and those that any fleet member has revoked or seen expire.
 *
 * No clock alone drops an entry, because a wrong clock would then make the invite valid again.
 */
import * as v from "valibot";
import { ProblemError } from "../../model/problems/problem.ts";
import type { MadeInvite } from "../../model/views.ts";
import type { Store } from "../../ports/store.ts";
import { expiringInviteSchema, createdInviteSchema } from "../../wire/membership/invites.ts";
import type { Invite, NewInvite } from "./invite.ts";
import { StoredList } from "./stored-list.ts";

export interface ExpiringInvite {
  readonly id: string;
  readonly expiresAtMs: number;
}

/** The number of revoked or expired invites that stay on the list after their expiry. */
const endedInvitesKept = 256;

export class InviteStore {
  readonly #created: StoredList<MadeInvite>;
  readonly #spent: StoredList<ExpiringInvite & { readonly publicKey: string }>;
  readonly #revoked: StoredList<ExpiringInvite>;
  /** The invite with the latest expiry among those that were dropped from `#revoked`. */
  readonly #dropped: StoredList<ExpiringInvite>;
  readonly #listeners: (() => void)[] = [];

  constructor(store: Pick<Store, "get" | "commit">) {
    this.#created = new StoredList(store, { key: "made-invites", entry: createdInviteSchema });
    this.#spent = new StoredList(store, {
      key: "spent-invites",
      entry: v.object({ ...expiringInviteSchema.entries, publicKey: v.string() }),
    });
    this.#revoked = new StoredList(store, { key: "invites-taken-back", entry: expiringInviteSchema });
    this.#dropped = new StoredList(store, { key: "invites-dropped", entry: expiringInviteSchema });
  }

  /** Adds a listener that is called for each new invite. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Records a new invite, and returns its token and expiry. Rejects if its ID is taken. */
  async record({
    token,
    made: created,
  }: NewInvite): Promise<{ readonly token: string; readonly expiresAtMs: number }> {
    if ((await this.#created.add(created)) !== created)
      throw new ProblemError({ code: "already-exists", message: `the invite ${created.id} already exists` });
    for (const listener of this.#listeners) listener();
    return { token, expiresAtMs: created.expiresAtMs };
  }

  /** Returns the invites that this node created, until `end` is called for them. */
  created(): Promise<readonly MadeInvite[]> {
    return this.#created.all();
  }

  /** Returns the invites that this node created and that are still valid. */
  async listValid(nowMs: number): Promise<readonly MadeInvite[]> {
    const over = new Set([...(await this.#spent.all()), ...(await this.#revoked.all())].map(({ id }) => id));
    return (await this.#created.all()).filter(({ id, expiresAtMs }) => expiresAtMs >= nowMs && !over.has(id));
  }

  /**
   * Durably marks a single-use invite as used. Call this before the machine is admitted. Returns false if
   * another machine has used the invite. The same machine may use it again, because a machine repeats its
   * request for each join address, and after an interruption.
   */
  async spend({ id, expiresAtMs }: Invite, publicKey: string): Promise<boolean> {
    return (await this.#spent.add({ id, expiresAtMs, publicKey })).publicKey === publicKey;
  }

  async revoke({ id, expiresAtMs }: ExpiringInvite, nowMs: number): Promise<void> {
    await this.#revoked.add({ id, expiresAtMs });
    const own = new Set((await this.#created.all()).map((one) => one.id));
    const old = (await this.#revoked.all())
      .filter((one) => one.expiresAtMs < nowMs && !own.has(one.id))
      .toSorted((a, b) => b.expiresAtMs - a.expiresAtMs)
      .slice(endedInvitesKept);
    const [latest] = old;
    if (latest === undefined) return;
    await this.#dropped.change((all) =>
      all.some((one) => one.expiresAtMs >= latest.expiresAtMs) ? all : [latest],
    );
    const ids = new Set(old.map((one) => one.id));
    await this.#revoked.remove(ids);
    await this.#spent.remove(ids);
  }

  /** Stores that the lifetime of one of this node's invites has ended. */
  async end(invite: ExpiringInvite, nowMs: number): Promise<void> {
    await this.revoke(invite, nowMs);
    await this.#created.remove(new Set([invite.id]));
  }

  /** Returns whether the invite may be among those that were dropped from the list of revoked ones. */
  async mayBeDropped({ expiresAtMs }: ExpiringInvite): Promise<boolean> {
    return (await this.#dropped.all()).some((one) => one.expiresAtMs >= expiresAtMs);
  }

  revoked(): Promise<readonly ExpiringInvite[]> {
    return this.#revoked.all();
  }
}
