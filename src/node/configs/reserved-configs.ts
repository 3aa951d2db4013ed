/**
 * The configs and secrets that only an operator may change, because their content can end up in a container
 * with host access.
 */
import { configNamesOf } from "../../model/storage/config.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { machineProblem } from "../../model/permissions/confinement.ts";
import { machineAccessOf } from "../../model/permissions/machine-access.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";

/**
 * Returns an error if a user with the `editor` role may not change the config `name`. `subject` names the
 * config in the message. A deployment's held update and earlier versions count too: either can become current
 * (by itself or by a rollback), and would then get the config's newest content.
 */
export function reservedProblem(
  views: readonly DeploymentView[],
  name: string,
  subject: string,
): Problem | undefined {
  for (const view of views.filter(({ status }) => status === "active")) {
    const { spec, heldUpdate, rollout } = view;
    const deployment = deploymentName(view);
    const declared = [
      {
        title: deployment,
        machineAccess: machineAccessOf(spec.template),
        configNames: configNamesOf(spec.template),
      },
      ...(heldUpdate === undefined ? [] : [{ ...heldUpdate, title: `the held update of ${deployment}` }]),
    ];
    const earlier = (rollout?.former ?? []).map((one) => ({
      ...one,
      title: `version ${one.version} of ${deployment}`,
    }));
    for (const user of [...declared, ...earlier].filter(
      ({ configNames }) => configNames?.includes(name) === true,
    )) {
      const reaching = [user, ...declared].find(({ machineAccess = [] }) => machineAccess.length > 0);
      const problem = reaching && machineProblem(reaching.title, reaching.machineAccess ?? []);
      if (problem !== undefined)
        return { ...problem, message: `${user.title} uses the ${subject}: ${problem.message}` };
    }
  }
  return undefined;
}
