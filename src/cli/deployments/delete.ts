import { prepareClaimRecords } from "../../applying/resolved.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { deletion } from "../../applying/deployments/writes.ts";
import { writeEach } from "../../applying/batch-writes.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { waitUntilGone } from "../../client/waiting/wait.ts";
import { allOf, allOption, nameUnlessAll } from "./all-flag.ts";
import { keptServiceNotes } from "./compose-notes.ts";
import { confirmDeletion } from "./confirm-deletion.ts";
import { prepareGitopsNotes } from "./gitops-notes.ts";
import { waitWithProgress } from "./wait-with-progress.ts";
import { conflictNotesOf, deletionLine, showWrites, waitTimeoutMsDefault } from "./writes.ts";
import { declaredKeys } from "../../applying/declared.ts";
import { asBuiltOption, envFileOption, fileOption, profileOption, readFiles } from "./apply/file-flags.ts";
import { messageOutput } from "./apply/file-messages.ts";
import { deleteDeclared } from "../../applying/delete.ts";
import { announceLoss } from "../terminal/confirm.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { counted } from "../../format/counting.ts";
import { formatSubject } from "../../format/volume-names.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { noteRemainingSnapshots } from "../volumes/snapshots/list.ts";
import { removeUnusedHistories } from "../../applying/releases/history.ts";
import { isBackupAddOn } from "../../client/queries/backup-status.ts";
import { deletedAddOnLines } from "../volumes/backups/warnings.ts";
import { printNotes } from "../volumes/snapshots/progress.ts";
import { deleteNamespace } from "../volumes/namespaces/delete.ts";
import { folderProject } from "./folder-project.ts";

export function registerDelete(program: Program, context: CliContext): void {
  program
    .command("delete")
    .argument("[name]", "NAME or NAMESPACE/NAME")
    .option(...allOption)
    .option(
      "--volumes",
      "with --all and -n: also delete the namespace's volumes, snapshots, secrets, configs, stores and documents, on all machines",
    )
    .option(...fileOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...asBuiltOption)
    .option("--yes", "confirm --all, or the deletion of a deployment that has data or that others need")
    .option("--wait", "wait until the deployment is completely removed")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (nameArgument, options, command) => {
      const flags = command.optsWithGlobals();
      if (options.volumes === true) {
        checkVolumesFlag(context, nameArgument, flags, command.getOptionValueSourceWithGlobals("namespace"));
        return deleteNamespace({ client: connect(flags, context), context, flags }, flags);
      }
      if (flags.file.length > 0) {
        if (nameArgument !== undefined || flags.all === true)
          throw usageFailure(
            "-f names a file, and cannot be used with a name or --all",
            "muster delete -f FILE deletes everything that the file declares",
          );
        const declared = await readFiles(flags, explicitNamespace(command, flags, context), context);
        const client = connect(flags, context);
        if (flags.yes !== true)
          await confirmDeletion(context.console, client, declaredKeys(declared), "files");
        const noteGitops = await prepareGitopsNotes(context, flags, client, declaredKeys(declared));
        await printNotes(context, flags, await keptServiceNotes(client, declared));
        const output = messageOutput(context, flags);
        const { writes, ...rest } = await deleteDeclared(client, declared, output);
        await removeUnusedHistories(client, declaredKeys(declared));
        await noteGitops(writes);
        await showWrites(context, client, output.withMessages(writes), flags, rest);
        const deleted = writes.map(({ key }) => key);
        return noteRemainingSnapshots(context, flags, client, deleted);
      }
      if (flags.envFile.length + flags.profile.length > 0)
        throw usageFailure("--env-file and --profile require a Compose file", "specify the file with -f");
      const name = nameUnlessAll(nameArgument, flags);
      const client = connect(flags, context);
      if (name === undefined) {
        const all = await allOf(client, flags.namespace, { withHolders: true });
        const names = all.filter((one) => !isHolder(one)).map(deploymentName);
        await announceLoss(context.console, flags, lossesOf(all));
        if (options.yes !== true)
          throw usageFailure(
            names.length === 0
              ? `this would unmount ${all.map(formatSubject).join(", ")}`
              : `this would permanently delete ${counted(names.length, "deployment")}: ${names.join(", ")}`,
            "add --yes to confirm; their volumes are kept, and muster volume ls lists them",
          );
        const noteGitops = await prepareGitopsNotes(context, flags, client, all);
        const recordClaims = await prepareClaimRecords(
          client,
          all.map(({ namespace }) => namespace),
        );
        const { writes, ...rest } = await writeEach(all, (key) => deletion(client, key));
        await removeUnusedHistories(client, all);
        await recordClaims();
        await noteGitops(writes);
        await showWrites(context, client, writes, flags, rest);
        const deleted = writes.map(({ key }) => key);
        return noteRemainingSnapshots(context, flags, client, deleted);
      }
      const key = deploymentTarget(name, flags.namespace);
      if (flags.yes !== true) await confirmDeletion(context.console, client, [key], "name");
      const noteGitops = await prepareGitopsNotes(context, flags, client, [key]);
      const recordClaims = await prepareClaimRecords(client, [key.namespace]);
      const response = await client.delete(key);
      await removeUnusedHistories(client, [key]);
      await recordClaims();
      await noteGitops([{ key, response }]);
      if (options.wait === true)
        await waitWithProgress(context, options.timeout, (wait) =>
          waitUntilGone(client, key, response, wait),
        );
      await show(context, flags, { ...key, ...response }, () => deletionLine(key, options.wait === true));
      await printNotes(context, flags, [
        ...conflictNotesOf(response),
        ...(await deletedAddOnLines(client, [key])).values(),
      ]);
      await noteRemainingSnapshots(context, flags, client, [key]);
    });
}

function lossesOf(all: readonly ListedDeployment[]): readonly string[] {
  return all
    .filter(isKnown)
    .filter(({ spec: { template } }) => template.api && template.labels["muster.program"])
    .map(
      (one) =>
        `the deletion includes the add-on ${deploymentName(one)}, ${isBackupAddOn(one) ? "so its backups end" : "which no apply brings back"}; muster stop --all or muster delete -f FILE would keep it`,
    );
}

/** An empty variable in a script must not select a default namespace, not even that of the caller's grant. */
function checkVolumesFlag(
  context: CliContext,
  name: string | undefined,
  { all, file }: { readonly all?: true; readonly file: readonly string[] },
  namespaceSource: string | undefined,
): void {
  if (all !== true || name !== undefined || file.length > 0)
    throw usageFailure(
      "--volumes deletes a whole namespace, so it requires --all, and takes no name or file",
      "run muster delete --all --volumes -n NAMESPACE; or delete without --volumes, and then run muster volume rm",
    );
  if (namespaceSource !== "cli" && (context.env["MUSTER_NAMESPACE"] ?? "") === "")
    throw usageFailure(
      "--volumes requires -n or $MUSTER_NAMESPACE, and never uses a default namespace",
      `add -n ${folderProject(context) ?? "NAMESPACE"}; muster namespace ls lists the namespaces`,
    );
}
