/** Response schemas of the access endpoints, for the OpenAPI document. */
import * as v from "valibot";
import type { AccessChange, AccessView } from "../model/rights/access.ts";
import { roles } from "../model/rights/caller.ts";
import { countSchema as count } from "../wire/scalars.ts";
import type { Checked } from "../wire/template.ts";

const names = (words: string) => v.pipe(v.array(v.string()), v.description(words));

const grant = v.strictObject({
  name: v.string(),
  role: v.picklist(roles),
  namespaces: v.exactOptional(names("Absent: all of them.")),
  sinceMs: count,
  by: v.string(),
  token: v.exactOptional(
    v.pipe(
      v.strictObject({ sha256: v.string(), expiresMs: v.exactOptional(count) }),
      v.description("With it the grant is for the holder of a token, and for no account."),
    ),
  ),
});

const access: Checked<AccessView> = v.strictObject({
  access: v.array(grant),
  takenBack: names("Names that have no access any more."),
});

const accessChange: Checked<AccessChange> = v.strictObject({
  name: v.string(),
  grant: v.exactOptional(v.pipe(grant, v.description("What holds now; absent for no access."))),
  before: v.exactOptional(grant),
  token: v.exactOptional(
    v.pipe(v.string(), v.description("The token that was made; no other answer has it.")),
  ),
  changed: v.pipe(v.boolean(), v.description("False when it was so already.")),
  unreachable: names("Machines that have not confirmed it; all others go by it already."),
  withinMs: v.pipe(count, v.description("Those go by it this long after they can be reached again.")),
});

export const accessAnswers = { access, accessChange };
