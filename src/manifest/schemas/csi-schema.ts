/** The manifest syntax of `csi`, for a driver and for a mount. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { csiParameterPattern } from "../../model/storage/csi.ts";
import { sortedByKey } from "../canonical.ts";
import type { Form } from "../tables/field.ts";
import { closedObject } from "../validation/check.ts";
import { parseFlag } from "../values/container.ts";
import { namePattern } from "../values/fields.ts";
import { parseSize } from "../values/quantity.ts";
import { choice, expected, field, namedTexts, parsedText, textOf, type Written } from "./text-schemas.ts";
import { configName } from "./variable-schema.ts";
import type { CsiDefaults, CsiDriverSpec, CsiSource } from "../../model/storage/sources.ts";

const optional = v.exactOptional;
const name = v.pipe(
  textOf("a name"),
  v.regex(namePattern, expected("a name of lower-case letters, digits and hyphens")),
);

function settings(scope: string) {
  return {
    parameters: optional(
      field(namedTexts({ what: "parameter", pattern: csiParameterPattern }), {
        type: "map",
        meaning: `Driver-specific settings for creating a volume. ${scope}`,
        example: "{type: ssd}",
      }),
    ),
    secret: optional(
      field(configName, {
        type: "name",
        meaning: `Secret with the credentials for the driver's calls, as KEY=VALUE lines or a JSON object. ${scope}`,
        example: "disks-key",
      }),
    ),
    fsType: optional(
      field(textOf("a file system type"), {
        type: "text",
        meaning: `File system type. ${scope}`,
        example: "xfs",
        absent: "the driver's default",
      }),
    ),
  };
}

const driverSchema = v.pipe(
  closedObject({
    name: field(name, {
      type: "name",
      meaning: "Name by which mounts in all namespaces refer to the driver.",
      example: "disks",
    }),
    fences: v.optional(
      field(parsedText("true or false", parseFlag), {
        type: "true or false",
        meaning:
          "States that detaching a volume stops the writes of a machine that is still running. Only then does a volume leave a dead machine automatically.",
        example: "true",
      }),
      "false",
    ),
    controller: optional(
      field(name, {
        type: "name",
        meaning: "Container that serves the controller service on its own socket.",
        example: "controller",
        absent: "one socket serves all services",
      }),
    ),
    ...settings("Applies to all volumes of the driver."),
  }),
  v.transform(({ fences, ...driver }): CsiDriverSpec => (fences ? { ...driver, fences } : driver)),
);

export const csiDriverForm: Form<CsiDriverSpec | undefined> = {
  schema: v.optional(driverSchema),
  write: ({ fences, ...driver }) => ({ ...driver, ...omitUndefined({ fences: fences && "true" }) }),
  canonical: (driver) => ({
    name: driver.name,
    ...omitUndefined({ fences: driver.fences, controller: driver.controller }),
    ...canonicalSettings(driver),
  }),
};

export const csiSourceSchema = v.pipe(
  closedObject({
    driver: field(name, { type: "name", meaning: "The `csi.name` of a driver.", example: "disks" }),
    size: optional(
      field(parsedText("an amount of bytes such as 20Gi", parseSize), {
        type: "amount of bytes",
        meaning: "Size with which the volume is created. A later change does not resize it.",
        example: "20Gi",
        absent: "the driver's default",
      }),
    ),
    id: optional(
      field(textOf("a volume ID"), {
        type: "text",
        meaning:
          "The driver's ID of an existing volume. `parameters` are then passed as the volume's context. For operators only.",
        example: "vol-0123",
        absent: "Muster creates the volume",
      }),
    ),
    access: v.optional(
      field(choice(["one", "many"]), {
        type: "one or many",
        meaning:
          "Number of replicas that may mount the volume at the same time. `one` implies `guarantee: exclusive`.",
        example: "many",
      }),
      "one",
    ),
    ...settings("Overrides the driver's setting. For operators only."),
  }),
  v.transform(({ size, access, ...source }): CsiSource => ({
    ...source,
    ...omitUndefined({ sizeBytes: size }),
    ...(access === "many" ? { access } : {}),
  })),
);

export function canonicalCsiSource(source: CsiSource): CsiSource {
  const { driver, id, sizeBytes, access } = source;
  return {
    driver,
    ...omitUndefined({ id, sizeBytes: sizeBytes || undefined, access }),
    ...canonicalSettings(source),
  };
}

export function writtenCsiSource({ sizeBytes, ...source }: CsiSource): Written {
  return sizeBytes === undefined ? source : { ...source, size: exactBytes(sizeBytes) };
}

function canonicalSettings({ parameters = {}, secret, fsType }: CsiDefaults): CsiDefaults {
  return omitUndefined({
    parameters: Object.keys(parameters).length === 0 ? undefined : sortedByKey(parameters),
    secret,
    fsType,
  });
}
