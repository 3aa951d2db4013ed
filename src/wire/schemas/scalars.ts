/**
 * Schemas of the primitive values from which the domain types are built.
 *
 * Muster uses valibot because one schema gives both validation and the type, for 50 KB and a millisecond. zod
 * would add 8 MB to a process that runs for months. ajv and typebox generate code from strings, which the
 * binary forbids.
 */
import * as v from "valibot";
import { openPortsMax } from "../../model/cohort/promise.ts";
import { asCause } from "../../model/causes/cause.ts";
import { dependencyConditions, dependenciesMax } from "../../model/deployment/start-order.ts";
import type { OpenEnum } from "../../model/open-enum.ts";
import { storePrefix } from "../../model/storage/store.ts";
import { exposures } from "../../model/network/reach.ts";
import { protocols } from "../../model/network/protocol.ts";
import { priorities } from "../../model/scheduling/place.ts";
import { withFit } from "../encoding/fit.ts";

export const idSchema = v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/, "expected 32 hex digits"));
export const groupIdSchema = v.pipe(
  v.string(),
  v.regex(/^[0-9a-f]{32}\.\d{1,10}\.[0-9a-f]{8}$/, "expected a Raft group id"),
);
export const promiseIdSchema = v.pipe(
  v.string(),
  v.regex(/^[0-9a-f]{32}\.\d{1,10}\.[0-9a-f]{8}\/\d{1,12}$/, "expected a promise id"),
);
export const countSchema = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
/** Wall-clock readings may be fractional or skewed; they only have to be finite. */
export const millisSchema = v.pipe(v.number(), v.finite());
/** A count that a machine measures, such as a size or a time. The sender rounds it down and clamps it (`fitted`). */
export const measureSchema = withFit(v.pipe(countSchema), (value) =>
  typeof value === "number" ? Math.min(Math.max(Math.floor(value) || 0, 0), Number.MAX_SAFE_INTEGER) : value,
);
const textLengthMax = 4_096;
export const textSchema = v.pipe(v.string(), v.maxLength(textLengthMax));
/** A text for people, such as an error from a runtime, the kernel or a registry. The sender shortens it (`fitted`). */
export const messageSchema = withFit(v.pipe(textSchema), (value) =>
  typeof value === "string" && value.length > textLengthMax
    ? `${value.slice(0, textLengthMax - 3).toWellFormed()}...`
    : value,
);
/** Any text is accepted as a cause, because a newer release may have written it. */
export const causeSchema = v.pipe(messageSchema, v.transform(asCause));
/** A namespace or deployment name: a DNS label, plus room for the prefix that marks a store's cohort. */
export const nameSchema = v.pipe(v.string(), v.minLength(1), v.maxLength(63 + storePrefix.length));
/**
 * The `allow` list, with entries of the form `NAMESPACE/NAME` or `NAMESPACE/*`. Checked loosely, because a
 * newer release may allow other forms.
 */
const callersSchema = v.pipe(v.array(v.pipe(v.string(), v.minLength(1), v.maxLength(256))), v.maxLength(256));
const portNumberSchema = v.pipe(countSchema, v.maxValue(65_535));
export const openPortsSchema = v.pipe(v.array(portNumberSchema), v.maxLength(openPortsMax));
const protocolSchema = v.picklist(protocols);
const aliasPortSchema = v.object({
  name: v.exactOptional(nameSchema),
  port: portNumberSchema,
  published: v.exactOptional(v.pipe(v.array(portNumberSchema), v.maxLength(256))),
  target: portNumberSchema,
  protocol: protocolSchema,
});
export const aliasMapSchema = v.object({
  name: textSchema,
  ports: v.exactOptional(v.pipe(v.array(aliasPortSchema), v.maxLength(256))),
  each: v.exactOptional(v.literal(true)),
  unready: v.exactOptional(v.literal(true)),
  local: v.exactOptional(v.literal(true)),
});
const portRangeSchema = v.object({
  first: portNumberSchema,
  last: portNumberSchema,
  protocol: protocolSchema,
});
const allowedPortsSchema = v.object({
  from: textSchema,
  ports: v.pipe(v.array(portRangeSchema), v.maxLength(256)),
});
export const reachEntries = {
  allow: v.exactOptional(callersSchema),
  private: v.exactOptional(v.literal(true)),
  aliases: v.exactOptional(
    v.pipe(v.array(v.pipe(v.string(), v.minLength(1), v.maxLength(253))), v.maxLength(256)),
  ),
  aliasMaps: v.exactOptional(v.pipe(v.array(aliasMapSchema), v.maxLength(256))),
  allowPorts: v.exactOptional(v.pipe(v.array(allowedPortsSchema), v.maxLength(256))),
  exposure: v.exactOptional(v.record(nameSchema, v.picklist(exposures))),
};
const constraintsSchema = v.pipe(
  v.array(v.pipe(v.string(), v.minLength(1), v.maxLength(512))),
  v.maxLength(256),
);
export const placeSchema = v.object({
  on: v.exactOptional(constraintsSchema),
  prefer: v.exactOptional(constraintsSchema),
  tolerate: v.exactOptional(constraintsSchema),
  perNode: v.exactOptional(countSchema),
  everywhere: v.exactOptional(v.literal(true)),
  priority: v.exactOptional(v.picklist(priorities)),
  strategy: v.exactOptional(v.literal("pack")),
});
/** `NAMESPACE/NAME`. */
export const deploymentNameSchema = v.pipe(v.string(), v.minLength(3), v.maxLength(127 + storePrefix.length));
/** The state that each dependency in `after` must reach, keyed by `NAMESPACE/NAME`. */
export const dependenciesSchema = v.pipe(
  v.record(deploymentNameSchema, v.picklist(dependencyConditions)),
  v.check((after) => Object.keys(after).length <= dependenciesMax),
);
export const bytesSchema = v.instance(Uint8Array);

const enumValueSchema = v.pipe(
  v.string(),
  v.regex(/^[a-z][a-z-]{0,31}$/, "expected an enum value of up to 32 lower-case letters and hyphens"),
);

/**
 * Returns an open enum schema, which accepts the listed values and keeps unknown ones from newer releases.
 */
export function openEnumSchema<const Values extends readonly string[]>(
  _values: Values,
): v.GenericSchema<unknown, OpenEnum<Values[number]>> {
  return enumValueSchema;
}

/** Returns an enum schema that maps unknown values from newer releases to `other`. */
export function enumWithFallbackSchema<const Values extends readonly string[]>(
  values: Values,
  other: Values[number],
) {
  return v.pipe(
    enumValueSchema,
    v.transform((word): Values[number] => values.find((known) => known === word) ?? other),
  );
}

export const requestIdLengthMax = 64;
export const requestIdSchema = v.pipe(v.string(), v.minLength(1), v.maxLength(requestIdLengthMax));
