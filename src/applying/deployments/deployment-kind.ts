/** The `Kind` implementation for deployments. Each deployment is stored in the Raft log of its cohort. */
import type { JobSpec } from "../../model/jobs/job.ts";
import { nextRunWords } from "../../format/next-run.ts";
import { deploymentsIn } from "../../model/declaration.ts";
import { ok } from "../../model/outcome.ts";
import { shortManifest } from "../../manifest/manifest-text.ts";
import { specOf } from "../../manifest/manifest.ts";
import { orderFaults } from "../../manifest/order.ts";
import type { Key, Kind } from "../kind.ts";
import { planDeployments, type DeploymentChange } from "./plan.ts";
import { workOfDeployments } from "./work.ts";
import { waitFor } from "./writes.ts";
import { onceWords, type Prerequisites } from "../../model/order.ts";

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
  changeWords: (change) => `${changeWords(change)}${awaitedWords(change, change.awaits)}`,
  writeWords: ({ key, answer, awaits, job }, reached) =>
    `${answer.changed ? reached : "unchanged"}, ${job === undefined ? replicas(answer.desired) : jobWords(job, "replicas" in key && key.replicas === 0)}${reached === "accepted" ? awaitedWords(key, awaits) : ""}`,
};

function awaitedWords({ namespace }: Key, awaits: Prerequisites | undefined): string {
  return awaits === undefined ? "" : ` once ${onceWords(awaits, namespace)}`;
}

function changeWords({ action, desired, replaced, images, runs, awaits, job }: DeploymentChange): string {
  if (runs === "again") return "failed, will run again";
  if (runs === "once") return awaits === undefined ? "runs once" : "runs";
  if (job !== undefined && action !== "delete")
    return `${action === "none" ? "unchanged" : action}, ${jobWords(job, desired === 0)}`;
  if (action === "none") return "unchanged";
  if (action === "delete") return `delete, ${replicas(replaced)} of ${images}`;
  if (action === "create") return `create, ${replicas(desired)} of ${images}`;
  return replaced === 0 ? "change, no replicas replaced" : `change, ${replicas(replaced)} replaced`;
}

function jobWords(job: JobSpec, isStopped: boolean): string {
  if (isStopped) return "a stopped job";
  const next = nextRunWords(job);
  return next === undefined ? "a job" : `a job, ${next}`;
}

function replicas(count: number): string {
  return count === 1 ? "1 replica" : `${count} replicas`;
}
