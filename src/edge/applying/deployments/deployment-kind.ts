/** Deployments as a kind of declaration. Each lives in the log of its cohort. */
import { deploymentsIn } from "../../../model/declaration.ts";
import { ok } from "../../../model/outcome.ts";
import { shortManifest } from "../../manifest/manifest-text.ts";
import { specOf } from "../../manifest/manifest.ts";
import { orderFaults } from "../../manifest/order.ts";
import type { Kind } from "../kind.ts";
import { planDeployments, type DeploymentChange } from "./plan.ts";
import { workOfDeployments } from "./work.ts";
import { waitFor } from "./writes.ts";

export const deploymentKind: Kind<"deployment"> = {
  name: "deployment",
  marks: [],
  read(document, namespace) {
    const spec = specOf(document, namespace);
    return spec.ok ? ok({ kind: "deployment", spec: spec.value }) : spec;
  },
  faults: (all, placeOf) => orderFaults(deploymentsIn(all), (name) => placeOf(name, "after")),
  manifest: ({ spec }) => shortManifest(spec),
  plan: planDeployments,
  work: workOfDeployments,
  wait: waitFor,
  changeWords,
  writeWords: ({ answer }, reached) =>
    `${answer.changed ? reached : "unchanged"}, ${replicas(answer.desired)}`,
};

function changeWords({ action, desired, replaced, images }: DeploymentChange): string {
  if (action === "none") return "unchanged";
  if (action === "delete") return `delete, ${replicas(replaced)} of ${images}`;
  if (action === "create") return `create, ${replicas(desired)} of ${images}`;
  return replaced === 0 ? "change, nothing that runs is replaced" : `change, ${replicas(replaced)} replaced`;
}

function replicas(count: number): string {
  return count === 1 ? "1 replica" : `${count} replicas`;
}
