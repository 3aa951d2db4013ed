import { deploymentName } from "../../model/deployment/spec.ts";
import { deletion } from "../../applying/deployments/writes.ts";
import { writeEach } from "../../applying/batch-writes.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { connect, show, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { waitUntilGone } from "../../client/waiting/wait.ts";
import { allOf, allOption, nameUnlessAll } from "./all-flag.ts";
import { prepareGitopsNotes } from "./gitops-notes.ts";
import { waitWithProgress } from "./wait-with-progress.ts";
import { deletionLine, showWrites, waitTimeoutMsDefault } from "./writes.ts";

export function registerDelete(program: Program, context: CliContext): void {
  program
    .command("delete")
    .argument("[name]", "NAME or NAMESPACE/NAME")
    .option(...allOption)
    .option("--yes", "confirm --all; without this flag, --all only lists what it would delete")
    .option("--wait", "wait until the deployment is completely removed")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (nameArgument, options, command) => {
      const flags = command.optsWithGlobals();
      const name = nameUnlessAll(nameArgument, flags);
      const client = connect(flags, context);
      if (name === undefined) {
        const all = await allOf(client, flags.namespace);
        if (options.yes !== true)
          throw usageFailure(
            `this would permanently delete ${all.length === 1 ? "1 deployment" : `${all.length} deployments`}: ${all.map(deploymentName).join(", ")}`,
            "add --yes to confirm; their volumes are kept, and muster volume ls lists them",
          );
        const noteGitops = await prepareGitopsNotes(context, flags, client, all);
        const { writes, ...rest } = await writeEach(all, (key) => deletion(client, key));
        await noteGitops(writes);
        await showWrites(context, client, writes, flags, rest);
        return;
      }
      const key = deploymentTarget(name, flags.namespace);
      const noteGitops = await prepareGitopsNotes(context, flags, client, [key]);
      const response = await client.delete(key);
      await noteGitops([{ key, response }]);
      if (options.wait === true)
        await waitWithProgress(context, options.timeout, (wait) =>
          waitUntilGone(client, key, response, wait),
        );
      await show(context, flags, { ...key, ...response }, () => deletionLine(key, options.wait === true));
    });
}
