/** Reading of a job's runs from its leader, or else from this node's cohort member. */
import { noJobProblem } from "../../../core/cohort/jobs/apply-job.ts";
import type { RunsView } from "../../../model/jobs/job.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import { runsView } from "../../cohorts/views/run-views.ts";
import { callLeader } from "../../cohorts/routing/leader-route.ts";
import { nodeNameOf } from "../../cohorts/views/deployment-views.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import type { Peers } from "../../peers/peers.ts";
import { noLeader } from "./no-leader.ts";
import { locatedView, type LocatingPorts } from "../../cohorts/views/located-view.ts";
import type { ReadOptions } from "../../../api/reads.ts";

type Ports = Omit<Parameters<typeof callLeader>[0], "cohortMembers"> &
  LocatingPorts & {
    readonly peers: Peers;
    readonly cohortMembers: Pick<CohortMembers, "get">;
    readonly seal: FileSeal;
  };

const deadlineMs = 2_000;

/** Returns the runs of a job. `known` is the deployment's view, which says whether it is a job. */
export async function runsOf(
  ports: Ports,
  record: CohortRecord,
  known: ListedDeployment,
  { onStale }: ReadOptions = {},
): Promise<Outcome<RunsView, Problem>> {
  const { peers, cohortMembers, seal, clock } = ports;
  if (!isKnown(known)) return refused(await noLeader(ports, record));
  if (workloadOf(known.spec).kind !== "job") return refused(noJobProblem(deploymentName(record)));
  const response = await callLeader(ports, record, clock.now() + deadlineMs, (node, timeoutMs) =>
    peers.call(node, methods.runs, { group: record.group }, timeoutMs).then(
      (result) => (result.kind === "runs" ? { kind: "done" as const, value: result.job } : result),
      (error: unknown) => ({ kind: "failed" as const, reason: String(error) }),
    ),
  );
  if (!response.ok) onStale?.();
  const job = response.ok ? response.value : cohortMembers.get(record.group)?.state?.job;
  if (job === undefined) return refused(await noLeader(ports, record));
  const nodes = job.runs.flatMap((run) => run.nodes);
  const view = await locatedView(ports, [...new Set(nodes)]);
  const { plan: _plan, ...unplanned } = job;
  return ok(
    runsView(
      known.spec.job?.paused === true ? unplanned : job,
      (node) => nodeNameOf(view, node),
      (sealed) => seal.open(sealed),
    ),
  );
}
