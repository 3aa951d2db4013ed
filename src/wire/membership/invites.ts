/** Schemas of the invite information that nodes exchange. */
import * as v from "valibot";
import type { MadeInvite } from "../../model/views.ts";

export const inviteId = v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/));
const wallMs = v.pipe(v.number(), v.safeInteger());
export const expiringInviteSchema = v.object({ id: inviteId, expiresAtMs: wallMs });
export const createdInviteSchema = v.object({
  ...expiringInviteSchema.entries,
  madeAtMs: wallMs,
  once: v.boolean(),
}) satisfies v.GenericSchema<unknown, MadeInvite>;

/**
 * One node's knowledge of invites. `good` lists the valid invites that the node created. `takenBack` lists
 * all revoked invites that the node knows of.
 */
export const knownInvitesSchema = v.object({
  good: v.array(createdInviteSchema),
  takenBack: v.array(expiringInviteSchema),
});
export interface KnownInvites {
  readonly good: readonly MadeInvite[];
  readonly takenBack: readonly Pick<MadeInvite, "id" | "expiresAtMs">[];
}
