/** Schemas for access grants from peers, the disk and backups. */
import * as v from "valibot";
import { accountNameError } from "../../model/permissions/access.ts";
import { roles } from "../../model/permissions/caller.ts";
import { countSchema, nameSchema } from "./scalars.ts";

export const accountSchema = v.pipe(
  v.string(),
  v.check((name) => accountNameError(name) === undefined, "expected the name of an account"),
);

export const keptTokenSchema = v.object({
  sha256: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)),
  expiresMs: v.exactOptional(countSchema),
});

/** The fields of an access grant, without the name of the account that it is for. */
export const grantFieldsSchema = v.object({
  role: v.picklist(roles),
  namespaces: v.exactOptional(v.pipe(v.array(nameSchema), v.minLength(1))),
  sinceMs: countSchema,
  by: v.pipe(v.string(), v.maxLength(256)),
  token: v.exactOptional(keptTokenSchema),
});
