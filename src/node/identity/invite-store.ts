/**
 * The invites that a node keeps on disk: those that it created, its single-use invites with the machines that
 * used them, and those that any fleet member has revoked.
 */
import * as v from "valibot";
import { ProblemError } from "../../model/problems/problem.ts";
import type { MadeInvite } from "../../model/views.ts";
import type { Store } from "../../ports/store.ts";
import { expiringInviteSchema, createdInviteSchema } from "../../wire/membership/invites.ts";
import type { Invite, NewInvite } from "./invite.ts";
import { ExpiringList } from "./expiring-list.ts";

export interface ExpiringInvite {
  readonly id: string;
  readonly expiresAtMs: number;
}

export class InviteStore {
  readonly #created: ExpiringList<MadeInvite>;
  readonly #spent: ExpiringList<ExpiringInvite & { readonly publicKey: string }>;
  readonly #revoked: ExpiringList<ExpiringInvite>;

  constructor(store: Pick<Store, "get" | "commit">) {
    this.#created = new ExpiringList(store, { key: "made-invites", entry: createdInviteSchema });
    this.#spent = new ExpiringList(store, {
      key: "spent-invites",
      entry: v.object({ ...expiringInviteSchema.entries, publicKey: v.string() }),
    });
    this.#revoked = new ExpiringList(store, { key: "invites-taken-back", entry: expiringInviteSchema });
  }

  /** Records a new invite, and returns its token and expiry. Rejects if its ID is taken. */
  async record({
    token,
    made: created,
  }: NewInvite): Promise<{ readonly token: string; readonly expiresAtMs: number }> {
    if ((await this.#created.add(created, created.madeAtMs)) !== created)
      throw new ProblemError({ code: "already-exists", message: `the invite ${created.id} already exists` });
    return { token, expiresAtMs: created.expiresAtMs };
  }

  /** Returns the invites that this node created and that are still valid. */
  async listValid(nowMs: number): Promise<readonly MadeInvite[]> {
    const over = new Set([...(await this.#spent.all()), ...(await this.#revoked.all())].map(({ id }) => id));
    return (await this.#created.all()).filter(({ id, expiresAtMs }) => expiresAtMs >= nowMs && !over.has(id));
  }

  /**
   * Durably marks a single-use invite as used. Call this before the machine is admitted. Returns false if
   * another machine has used the invite. The same machine may use it again, because a machine repeats its
   * request for each join address, and after a lost response.
   */
  async spend({ id, expiresAtMs }: Invite, publicKey: string, nowMs: number): Promise<boolean> {
    return (await this.#spent.add({ id, expiresAtMs, publicKey }, nowMs)).publicKey === publicKey;
  }

  async revoke({ id, expiresAtMs }: ExpiringInvite, nowMs: number): Promise<void> {
    await this.#revoked.add({ id, expiresAtMs }, nowMs);
  }

  revoked(): Promise<readonly ExpiringInvite[]> {
    return this.#revoked.all();
  }
}
