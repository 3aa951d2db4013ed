import { scale } from "../../applying/volumes/scale.ts";
import { parseReplicas } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { connect, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { prepareGitopsNotes } from "./gitops-notes.ts";
import { refuseEditedFiles, viewInProject } from "./project-edits.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { showWrites, waitTimeoutMsDefault } from "./writes.ts";

export function registerScale(program: Program, context: CliContext): void {
  program
    .command("scale")
    .argument("<name>", "NAME or NAMESPACE/NAME")
    .argument("<replicas>", "the desired number of replicas", flag(parseReplicas))
    .option("--wait", "wait until exactly that many replicas are running")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, replicas, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = deploymentTarget(name, flags.namespace);
      // This is Compose's `start`, which uses edited files.
      const view = replicas === 0 ? undefined : await viewInProject(context, client, key);
      if (view !== undefined && isStopped(view.spec)) await refuseEditedFiles(context, client, [view]);
      const noteGitops = await prepareGitopsNotes(context, flags, client, [key]);
      const response = await scale(client, key, replicas);
      await noteGitops([{ key, response }]);
      await showWrites(context, client, [{ kind: "deployment", key, response }], flags);
    });
}
