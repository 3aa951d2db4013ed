/** Predicts what would stop if one machine were lost after an apply, and finds the lines that would change it. */
import type { MusterClient } from "../../client/muster-client.ts";
import { editedSpec, readMachineLoss } from "../../client/queries/machine-loss.ts";
import type { LossAnswer } from "../../format/machine-loss.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";
import type { Plan } from "../kind.ts";
import { networkFor } from "./notes/ports.ts";

export async function plannedMachineLoss(
  client: MusterClient,
  { composed, places }: Declared,
  { specs = [], changes }: Plan,
): Promise<LossAnswer> {
  const namespaces = [...new Set(specs.map(({ namespace }) => namespace))];
  const lists = await Promise.all(namespaces.map((one) => client.deployments(one).catch(ignoreRefusal)));
  const pruned = new Set(changes.filter(({ action }) => action === "delete").map(deploymentName));
  const listed = lists.flatMap((list) => list ?? []).filter((one) => !pruned.has(deploymentName(one)));
  const network = await networkFor(client, specs);
  const { losses, sourceOf } = await readMachineLoss(client, {
    listed,
    planned: specs,
    deleted: pruned,
    network,
  });
  // The answer covers a whole application, even if the files have only a part of it.
  const isConcerned = ({ namespace, name, application }: DeploymentSpec): boolean =>
    specs.some(
      (one) =>
        one.namespace === namespace &&
        (application === undefined ? one.name === name : one.application === application),
    );
  return {
    losses: losses.filter(({ spec }) => isConcerned(spec)),
    sourceOf(edit) {
      const inCompose = composed?.places.get(deploymentName(edit));
      const place = inCompose ?? places?.get(deploymentName(editedSpec(edit, specs) ?? edit));
      if (place === undefined) return sourceOf(edit);
      return {
        format: inCompose === undefined ? "manifest" : "compose",
        ...omitUndefined({ file: place.file, line: place.line }),
      };
    },
  };
}
