/** Response schemas of the access endpoints, for the OpenAPI document. */
import * as v from "valibot";
import type { AccessChange, AccessView } from "../../model/permissions/access.ts";
import { roles } from "../../model/permissions/caller.ts";
import { countSchema as count } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import type { AuditView } from "../../api/audit.ts";
import { auditRecordSchema } from "../../wire/rpc/audit.ts";

const names = (description: string) => v.pipe(v.array(v.string()), v.description(description));

const grant = v.strictObject({
  name: v.string(),
  role: v.picklist(roles),
  namespaces: v.exactOptional(names("If absent, the grant applies to all namespaces.")),
  sinceMs: count,
  by: v.string(),
  token: v.exactOptional(
    v.pipe(
      v.strictObject({
        sha256: v.string(),
        expiresMs: v.exactOptional(count),
        isExpired: v.exactOptional(v.literal(true)),
      }),
      v.description("If present, the grant is for the bearer of this token instead of a system account."),
    ),
  ),
});

const access: Checked<AccessView> = v.strictObject({
  access: v.array(grant),
  takenBack: names("Names whose access has been revoked."),
});

export const confirmedShare = v.exactOptional(
  v.pipe(
    v.number(),
    v.description(
      "With partial views, the share of the fleet that confirmed, from 0 to 1. `unreachable` may then omit machines.",
    ),
  ),
);

const accessChange: Checked<AccessChange> = v.strictObject({
  name: v.string(),
  grant: v.exactOptional(
    v.pipe(grant, v.description("The grant after the change; absent if there is no access.")),
  ),
  before: v.exactOptional(grant),
  token: v.exactOptional(
    v.pipe(v.string(), v.description("The new token. It is returned only in this response.")),
  ),
  changed: v.pipe(v.boolean(), v.description("False if the request changed nothing.")),
  unreachable: names("Machines that have not confirmed the change. All others already enforce it."),
  confirmedShare,
  withinMs: v.pipe(
    count,
    v.description("Time within which those machines enforce the change once they are reachable again."),
  ),
});

const audit: Checked<AuditView> = v.strictObject({
  records: v.array(v.strictObject(auditRecordSchema.entries)),
  isTruncated: v.pipe(v.boolean(), v.description("True if older records match too.")),
  unreachable: names("Machines that did not respond."),
});

export const accessResponses = { access, accessChange, audit };
