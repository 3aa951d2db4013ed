/**
 * A member's invite records: the invites that it created, the machines that used its single-use invites, and
 * the invites that any member has revoked.
 */
import * as v from "valibot";
import type { MadeInvite } from "../../model/views.ts";
import type { Store } from "../../ports/store.ts";
import { endingInviteSchema, madeInviteSchema } from "../../wire/invites.ts";
import type { Invite, NewInvite } from "./invite.ts";
import { NotedList } from "./noted-list.ts";

export interface EndingInvite {
  readonly id: string;
  readonly expiresAtMs: number;
}

export class InviteStore {
  readonly #made: NotedList<MadeInvite>;
  readonly #spent: NotedList<EndingInvite & { readonly publicKey: string }>;
  readonly #takenBack: NotedList<EndingInvite>;

  constructor(store: Pick<Store, "get" | "commit">) {
    this.#made = new NotedList(store, { key: "made-invites", entry: madeInviteSchema });
    this.#spent = new NotedList(store, {
      key: "spent-invites",
      entry: v.object({ ...endingInviteSchema.entries, publicKey: v.string() }),
    });
    this.#takenBack = new NotedList(store, { key: "invites-taken-back", entry: endingInviteSchema });
  }

  /** Records a new invite, and returns its token and expiry. */
  async note({ token, made }: NewInvite): Promise<{ readonly token: string; readonly expiresAtMs: number }> {
    await this.#made.add(made, made.madeAtMs);
    return { token, expiresAtMs: made.expiresAtMs };
  }

  /** Returns the invites that this member created and that are still valid. */
  async good(nowMs: number): Promise<readonly MadeInvite[]> {
    const over = new Set(
      [...(await this.#spent.all()), ...(await this.#takenBack.all())].map(({ id }) => id),
    );
    return (await this.#made.all()).filter(({ id, expiresAtMs }) => expiresAtMs >= nowMs && !over.has(id));
  }

  /**
   * Marks a single-use invite as used, durably, before the machine is admitted. Returns false if another
   * machine has used it. The same machine may repeat its request: it does so for each join address, and after
   * a lost response.
   */
  async spend({ id, expiresAtMs }: Invite, publicKey: string, nowMs: number): Promise<boolean> {
    return (await this.#spent.add({ id, expiresAtMs, publicKey }, nowMs)).publicKey === publicKey;
  }

  async takeBack({ id, expiresAtMs }: EndingInvite, nowMs: number): Promise<void> {
    await this.#takenBack.add({ id, expiresAtMs }, nowMs);
  }

  takenBack(): Promise<readonly EndingInvite[]> {
    return this.#takenBack.all();
  }
}
