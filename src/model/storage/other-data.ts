/** The refusal of a rollback that would put a service back on outdated data. */
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import type { Problem } from "../problems/problem.ts";

export function otherDataProblem(key: Pick<DeploymentSpec, "namespace" | "name">, version: number): Problem {
  return {
    code: "conflict",
    message: `${deploymentName(key)} cannot return to version ${version}, because a later version has switched it to other data`,
    next: "apply the earlier file, with the mounts of the data that you want",
  };
}
