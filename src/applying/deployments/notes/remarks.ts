/** Selects the remarks about Compose files (`ComposeNote.about`) that tell something about this apply. */
import type { FileMessage } from "../../../kubernetes/files/file-object.ts";
import { differences } from "../../../manifest/differences.ts";
import { labelOf } from "../../../model/deployment/dns-label.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Declared } from "../../declared.ts";

/** `before` returns a deployment's current spec. */
export function currentRemarks(
  { composed }: Declared,
  specs: readonly DeploymentSpec[],
  before: (spec: DeploymentSpec) => DeploymentSpec | undefined,
): readonly FileMessage[] {
  const own = new Set(composed?.specs.map(deploymentName));
  const services = new Map(
    specs.flatMap((spec) => (own.has(deploymentName(spec)) ? [[spec.name, spec]] : [])),
  );
  return (composed?.notes ?? []).flatMap(({ about, path: _path, ...note }) => {
    const spec = about?.services
      .flatMap((service) => services.get(labelOf(service)) ?? [])
      .find((one) => {
        const current = before(one);
        return (
          current === undefined || differences(current, one).some(({ path }) => about.fields?.test(path))
        );
      });
    return spec === undefined ? [] : { ...note, severity: "note", about: deploymentName(spec) };
  });
}
