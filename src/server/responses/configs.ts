/** Response schemas of the config and secret endpoints. */
import * as v from "valibot";
import {
  configEffects,
  type ConfigWriteResponse,
  type ConfigVersion,
  type ConfigView,
} from "../../model/storage/config.ts";
import { countSchema as count, millisSchema } from "../../wire/schemas/scalars.ts";
import { declinedSchema, type Checked } from "../../wire/schemas/template.ts";

const optional = v.exactOptional;
const name = v.string();
const version = { version: count, setMs: millisSchema, by: optional(name), restores: optional(count) };

const configs: Checked<readonly ConfigView[]> = v.array(
  v.strictObject({
    namespace: name,
    name,
    ...version,
    users: v.array(v.strictObject({ name, version: count, declined: optional(declinedSchema) })),
    unknown: optional(v.array(name)),
  }),
);
const configHistory: Checked<readonly ConfigVersion[]> = v.array(v.strictObject(version));
const configWrite: Checked<ConfigWriteResponse> = v.strictObject({
  version: count,
  changed: v.boolean(),
  users: v.array(
    v.strictObject({
      name,
      effect: v.picklist(configEffects),
      taken: optional(v.strictObject({ templateHash: v.string(), epoch: count, index: count })),
    }),
  ),
});
const configContent = v.strictObject({
  version: count,
  content: v.string(),
  binary: v.exactOptional(v.pipe(v.literal(true), v.description("The content is in base64."))),
});

export const configResponses = { configs, configHistory, configWrite, configContent };
