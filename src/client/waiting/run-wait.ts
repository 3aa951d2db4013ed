/** Waits for a job's run to finish. */
import type { DeploymentKey } from "../../api/deployments.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import type { RunView } from "../../model/jobs/job.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { CommandFailure } from "../failures.ts";
import type { MusterClient } from "../muster-client.ts";
import { formatRunResult } from "../../format/job-status.ts";
import { poll, type WaitOptions } from "./wait.ts";

/** Resolves with the finished run, whatever its result. */
export function waitUntilOver(
  client: MusterClient,
  key: DeploymentKey,
  number: number,
  options: WaitOptions,
): Promise<RunView> {
  const deployment = deploymentName(key);
  const next = `${commandOf({ kind: "list-runs", deployment })} shows its status`;
  return poll(
    { name: `run ${number} of ${deployment}`, lacks: "has not finished", next },
    options,
    async () => {
      const { runs } = await client.runs(key);
      const run = runs.find((one) => one.number === number && one.isOfOtherSide !== true);
      if (run === undefined && runs.some((one) => one.number > number))
        throw new CommandFailure({
          code: "failed",
          message: `run ${number} is no longer in the history of ${deployment}`,
          next,
        });
      const isOver = run !== undefined && run.result !== "waiting" && run.result !== "working";
      return {
        done: isOver ? run : undefined,
        state: run === undefined ? "not known yet" : formatRunResult(run),
      };
    },
  );
}
