/** Converts a volume document to the spec of the volume's holder, and back. */
import { namespaceDefault } from "../model/deployment/declaration.ts";
import type { DeploymentSpec } from "../model/deployment/spec.ts";
import { isMap } from "../model/is-map.ts";
import { omitUndefined } from "../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import { exportingHolderSpec, holderSpec, sharedSyncEveryMsDefault } from "../model/storage/volume-holder.ts";
import { canonicalPlace } from "./schemas/place-schema.ts";
import { canonicalFields, entriesOf, readFields, writtenFields, type WrittenFields } from "./tables/field.ts";
import { volumeFields, volumeRows } from "./tables/volume-fields.ts";
import { closedObject } from "./validation/check.ts";
import { checkDocument } from "./validation/errors.ts";
import type { Fault, SourceDocument } from "./yaml/source.ts";

export const volumeEntries = entriesOf(volumeRows);

/** A deployment with a misplaced `volume` is not a volume document. */
export function isVolumeDocument(value: unknown): boolean {
  return isMap(value) && "volume" in value && !("image" in value || "containers" in value);
}

/** `copies: 1` gives an exporting holder. `copiesKey` is the name of that field in error messages. */
export function volumeSpecOf(
  document: SourceDocument,
  defaultNamespace: string,
  copiesKey = "copies",
): Outcome<DeploymentSpec, readonly Fault[]> {
  const checked = checkDocument(closedObject(volumeEntries), document);
  if (!checked.ok) return checked;
  const {
    volume,
    copies,
    namespace = defaultNamespace,
    application,
    ...settings
  } = readFields(volumeFields, checked.value);
  const owner = { namespace, ...omitUndefined({ application }) };
  if (copies === 1) {
    const message = `requires ${copiesKey}: 2, because a plain volume has no such setting; set ${copiesKey}: 2, or remove this field`;
    const faults = volumeRows
      .filter(({ key }) => key in settings)
      .map(({ name }) => ({ ...document.place([name], "value"), message }));
    return faults.length > 0 ? refused(faults) : ok(exportingHolderSpec(volume, owner));
  }
  const {
    volume: _volume,
    copies: _copies,
    place = {},
    ...fields
  } = canonicalFields(volumeFields, { volume, copies, ...settings });
  const placed = canonicalPlace(place, namespace);
  return ok(
    holderSpec(volume, {
      ...owner,
      ...fields,
      ...placed,
      holder: omitUndefined({ declaredPlace: placed.place }),
    }),
  );
}

/** Omits default values, and the settings that `apply` derives from the volume's users. */
export function writtenVolume(volume: string, spec: DeploymentSpec): WrittenFields {
  const { namespace, syncEveryMs, place: _place, holder, template, ...rest } = spec;
  return writtenFields(volumeFields, {
    ...rest,
    volume,
    copies: template.copies ?? 1,
    ...omitUndefined({
      namespace: namespace === namespaceDefault ? undefined : namespace,
      syncEveryMs: syncEveryMs === sharedSyncEveryMsDefault ? undefined : syncEveryMs,
      place: holder?.declaredPlace,
    }),
  });
}
