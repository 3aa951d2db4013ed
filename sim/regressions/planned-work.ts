/** Bugs with which a planned operation cost a job its try, or repeated the try. */
import type { Regression } from "./regression.ts";

function row(
  bug: string,
  [file, original, replacement]: readonly [string, string, string],
  testName: string,
): Regression {
  const testFile = "./sim/deployments/planned-work.test.ts";
  return { bug, patches: [{ file, original, replacement }], testFile, testName, isNameGenerated: true };
}

const shutdown = "node/requests/shutdown/job-tries.ts";

export const plannedWork: readonly Regression[] = [
  row(
    "a move releases a try whose award is on its way",
    ["core/cohort/scheduling/data-moves.ts", "(keepsRuns && runsOnce)", "false"],
    "commits before the source has refused",
  ),
  row(
    "a try that its node gave back before its start counts as lost",
    ["core/cohort/log/apply-promises.ts", "report.isUnstarted === true", "false"],
    "move, shared replicated: a try that waits at its create",
  ),
  row(
    "a guest waits for a primary that has moved, until its node gives up",
    ["core/supervisor/mounts/volume-users.ts", "if (closing)", "if (false)"],
    "move, guest: a try that waits at its award",
  ),
  row(
    "a try is lost if its node reboots before it has responded",
    ["core/cohort/leader/awaited-nodes.ts", "isLastUnstartedTry(state.job, promise.id)", "false"],
    "reboot, plain: a try that waits at its award",
  ),
  row(
    "a try that has not started waits for the end of a reboot",
    [shutdown, "promiseTable.giveBack(unstarted, reason);", ""],
    "does not wait for a node that stays off",
  ),
  row(
    "a machine goes off before the leader knows the result of its try",
    [shutdown, "isUnreported() &&", "false &&"],
    "reboot, plain: a try that waits at its response",
  ),
  row(
    "a node refuses the resent award of a try that it has run, which then runs again",
    ["core/supervisor/promises/promise-table.ts", "isClosed && !mayHaveRun", "isClosed"],
    "has stopped does not run again",
  ),
  row(
    "a try that has started counts as unstarted, and runs again",
    ["core/supervisor/promises/instance.ts", "if (isUnstarted === undefined) return;", "return;"],
    "has stopped does not run again",
  ),
];
