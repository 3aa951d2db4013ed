/** Warns that running pods keep the old value of a variable or a `subPath` mount. */
import type { Service } from "kubernetes-types/core/v1";
import type { Diagnostic, KubernetesObject } from "../../kubernetes/object.ts";
import { serviceVariablesOf } from "../../kubernetes/translate/pod/service-variables.ts";
import type { CheckedChange } from "../../kubernetes/objects/dry-run.ts";
import { deploymentName, type ReplicaTemplate } from "../../model/deployment/spec.ts";
import { entriesOf } from "../../model/storage/config-set.ts";
import { containersOf } from "../../model/storage/config.ts";
import { byName } from "../../model/storage/own-config.ts";
import type { SetEntry } from "../../model/storage/sources.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { shortList } from "../../model/short-list.ts";

const namesMax = 5;

/** Returns `NAME\0VALUE` for the variables of the Services among `objects`. */
export function serviceValuesOf(objects: readonly KubernetesObject[]): ReadonlySet<string> {
  const services = objects.filter(({ kind }) => kind === "Service");
  return new Set(
    services
      .flatMap(({ metadata, spec }) => serviceVariablesOf({ metadata, spec } as Service))
      .map((pair) => pair.join("\0")),
  );
}

/** Every pod has the `serviceValues`, so they count only if the workload mentions them. */
export function oldValueWarnings(
  { key, before, sealed }: CheckedChange,
  serviceValues: ReadonlySet<string>,
): readonly Diagnostic[] {
  if (sealed === undefined || before === undefined || before.running === 0 || sealed.job !== undefined)
    return [];
  if (templateHashOf(sealed.template) !== templateHashOf(before.spec.template)) return [];
  const [old, next] = [startValuesOf(before.spec.template), startValuesOf(sealed.template)];
  const names = [...old.symmetricDifference(next)].flatMap((line) => {
    const [name = ""] = line.split("\0");
    return serviceValues.has(line) && !sealed.template.document?.includes(name) ? [] : name;
  });
  const changed = [...new Set(names)];
  if (changed.length === 0) return [];
  const message = `the running pods get the change of ${shortList(changed, namesMax)} only when they restart: run muster restart ${deploymentName(sealed)}`;
  return [{ severity: "warning", object: key, path: ["spec"], message }];
}

/** Returns `NAME\0VALUE` for each value that a container reads only when it starts. */
function startValuesOf(template: ReplicaTemplate): ReadonlySet<string> {
  const configs = byName(template.ownConfigs);
  const valueOf = ({ text, from = "" }: SetEntry) => text ?? configs.get(from)?.content;
  return new Set(
    containersOf(template).flatMap(({ envFrom, mounts }) => [
      ...entriesOf(template, envFrom).map((entry) => `${entry.name}\0${valueOf(entry)}`),
      ...mounts.flatMap((mount) =>
        mount.kind === "configSet" && mount.subpath !== undefined
          ? entriesOf(template, mount.name).map((entry) => `${mount.target}\0${entry.name} ${valueOf(entry)}`)
          : [],
      ),
    ]),
  );
}
