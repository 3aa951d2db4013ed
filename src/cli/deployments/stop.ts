import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { writeEach } from "../../applying/batch-writes.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { connect, show, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { waitUntilReady } from "../../client/waiting/wait.ts";
import { allOf, allOption, nameUnlessAll } from "./all-flag.ts";
import { hasRunningService } from "./compose-notes.ts";
import { prepareGitopsNotes } from "./gitops-notes.ts";
import { waitWithProgress } from "./wait-with-progress.ts";
import { conflictNotesOf, showWrites, stopLine, waitTimeoutMsDefault } from "./writes.ts";
import { isBackupAddOn } from "../../client/queries/backup-status.ts";
import { formatStoppedBackups } from "../../format/backup-advice.ts";
import { printNotes } from "../volumes/snapshots/progress.ts";

const startNote =
  "a later start creates new containers, so files outside volumes and bind mounts are lost; muster apply starts the services with any edits of the file";

export function registerStop(program: Program, context: CliContext): void {
  program
    .command("stop")
    .argument("[name]", "NAME or NAMESPACE/NAME")
    .option(...allOption)
    .option("--wait", "wait until all replicas have stopped")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (nameArgument, options, command) => {
      const flags = command.optsWithGlobals();
      const name = nameUnlessAll(nameArgument, flags);
      const client = connect(flags, context);
      if (name === undefined) {
        const all = await allOf(client, flags.namespace);
        await printNotes(context, flags, hasRunningService(all.filter(isKnown)) ? [startNote] : []);
        const noteGitops = await prepareGitopsNotes(context, flags, client, all);
        const { writes, ...rest } = await writeEach(all, async (key) => {
          const replicasBefore = replicasOf(isKnown(key) ? key : await client.inspect(key));
          return { kind: "deployment", key, response: await client.scale(key, 0), end: { replicasBefore } };
        });
        await noteGitops(writes);
        await printNotes(context, flags, all.filter(isKnown).filter(isBackupAddOn).map(formatStoppedBackups));
        await showWrites(context, client, writes, flags, rest);
        return;
      }
      const key = deploymentTarget(name, flags.namespace);
      const view = await client.inspect(key);
      const desired = replicasOf(view);
      await printNotes(context, flags, hasRunningService([view]) ? [startNote] : []);
      const noteGitops = await prepareGitopsNotes(context, flags, client, [key]);
      const response = await client.scale(key, 0);
      await noteGitops([{ key, response }]);
      await printNotes(context, flags, conflictNotesOf(response));
      if (options.wait === true)
        await waitWithProgress(context, options.timeout, (wait) =>
          waitUntilReady(client, key, response, wait),
        );
      const stopped = { ...key, ...response, replicasBefore: desired };
      await show(context, flags, stopped, () => stopLine({ key, response }, desired, options.wait === true));
    });
}

/**
 * Returns the replica count to suggest for starting the deployment again. For a job this is the count in the
 * spec, because `desired` is 0 between runs.
 */
function replicasOf({ spec, desired }: DeploymentView): number {
  return workloadOf(spec).kind === "job" ? spec.replicas : desired;
}
