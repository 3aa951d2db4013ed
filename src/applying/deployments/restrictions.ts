/** Makes the restrictions of hosts start at once, and end only by a change of their own, across a whole apply. */
import type { MusterClient } from "../../client/muster-client.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import {
  formerHostsOf,
  openedPlaces,
  openingProblem,
  withRestrictionsOf,
} from "../../model/ingress/restrictions.ts";
import { hasCode, ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";
import { changesTemplate, type MovedTags } from "./moved-tags.ts";
import type { Sequence } from "./sequence.ts";

interface Change {
  readonly specs: readonly DeploymentSpec[];
  readonly views: ReadonlyMap<string, DeploymentView>;
  readonly toPrune: readonly DeploymentView[];
  readonly sequence: Sequence;
  readonly tagsOf: (spec: DeploymentSpec) => MovedTags;
}

/** A move of the host to another deployment, and a new version of a dependency, count as a new version. */
export async function refuseOpenings(client: MusterClient, change: Change): Promise<void> {
  const { specs, views, toPrune, sequence, tagsOf } = change;
  const before = [...views.values(), ...toPrune].map(({ spec }) => spec);
  for (const spec of specs) {
    const former = formerHostsOf(spec, before, specs);
    if (openedPlaces(former, spec).length === 0) continue;
    for (const one of [spec, ...sequence.dependenciesOf(spec)]) {
      const name = deploymentName(one);
      const isNewVersion =
        !before.includes(former) ||
        tagsOf(one).moved.length > 0 ||
        (await changesTemplate(client, one, views.get(name)));
      const problem = openingProblem(former, spec, { isNewVersion, isUpdating: false });
      if (problem === undefined) continue;
      throw new ProblemError(
        one === spec ? problem : { ...problem, message: `${problem.message} of ${name}` },
      );
    }
    // The write reports other errors, such as a port that this apply frees first.
    await client.dryRun(spec).catch((error: unknown) => {
      if (hasCode(error, "invalid-request")) throw error;
      ignoreRefusal(error);
    });
  }
}

/** Adds the restrictions of `specs` to the deployments that an apply changes or prunes only after a wait. */
export async function restrictAhead(
  client: MusterClient,
  delayed: readonly DeploymentView[],
  specs: readonly DeploymentSpec[],
): Promise<readonly unknown[]> {
  const errors: unknown[] = [];
  for (const view of delayed) {
    const spec = withRestrictionsOf(view.spec, formerHostsOf(view.spec, specs, []));
    if (spec !== view.spec || view.isUnconfirmed === true)
      await client
        .declare(spec, { createOnly: false, basis: view, pins: view.pins ?? [] })
        .catch((error: unknown) => errors.push(error));
  }
  return errors;
}
