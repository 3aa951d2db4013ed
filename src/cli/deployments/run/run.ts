import { networkFor, portNotes, exposureNotes } from "../../../applying/deployments/notes/ports.ts";
import { surveyHosts } from "../../../applying/deployments/notes/ingress.ts";
import { withImagePort } from "../../../applying/deployments/image-ports.ts";
import { imageReader } from "../../../applying/deployments/image-reader.ts";
import { missingImageErrors } from "../../../applying/deployments/missing-images.ts";
import { imageVolumeResolver } from "../../../applying/deployments/image-volumes.ts";
import { scrapeNotes } from "../../../applying/deployments/notes/scraping.ts";
import { manifestText, shortManifest } from "../../../manifest/manifest-text.ts";
import type { CliContext } from "../../terminal/console.ts";
import { connect, show, type Program } from "../../root.ts";
import { explicitlyTypedIn, ownFlags, runCommand, typedIn } from "./flags.ts";
import { specOfRun } from "./flags-to-spec.ts";
import { oneOffNotes } from "../compose-notes.ts";
import { editedSource } from "../project-edits.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { replicaTarget } from "../../terminal/target.ts";
import { printNotes } from "../../volumes/snapshots/progress.ts";
import { showWrites } from "../writes.ts";
import { parseImage } from "../../../manifest/values/fields.ts";
import { RunFailure, usageFailure } from "../../terminal/failure.ts";
import { readEnvPipes } from "../../terminal/env-pipes.ts";
import { runOneOff } from "../one-off/runner.ts";
import { oneOffOf } from "../one-off/spec.ts";
import { errorCode } from "../../../model/error-message.ts";
import { ownVolumeNotes } from "../../../applying/volumes/messages.ts";
import { refuseUnfinishedData } from "../../../applying/volumes/unfinished.ts";
import { sleepNotes } from "../../../applying/deployments/notes/sleep.ts";

export function registerRun(program: Program, context: CliContext): void {
  runCommand(program).action(async (image, args, options, command) => {
    const flags = command.optsWithGlobals();
    const note = async (text: string): Promise<void> => {
      if (flags.json !== true) await context.console.writeError(`note: ${text}\n`);
    };
    const { from, container, rm, timeout } = options;
    if (container !== undefined && from === undefined) throw usageFailure("--container requires --from");
    const typed = typedIn(command);
    const readEnvFiles = (inputs = {}) => readEnvPipes(typed(ownFlags.envFile), context.console, inputs);
    if (from !== undefined || rm === true) {
      if (options.wait === true)
        throw usageFailure(
          "--wait cannot be used with --rm or --from: muster run always waits for a one-off run to finish",
          "omit the flag",
        );
      const positionals = image === undefined ? args : [image, ...args];
      const edited = (view: DeploymentView) => editedSource(context, connect(flags, context), view, note);
      const origin =
        from === undefined
          ? { image: imageOf(image), command: args }
          : { from, container, command: positionals, edited };
      const line = { ...origin, namespace: flags.namespace, typed: explicitlyTypedIn(command), note };
      // There is no timeout by default, because a pull can take long and the user sees its progress.
      const timeoutMs = command.getOptionValueSource("timeout") === "default" ? Infinity : timeout;
      try {
        const source = from === undefined ? undefined : replicaTarget(from, flags.namespace).key;
        if (source !== undefined)
          await printNotes(context, flags, await oneOffNotes(context, connect(flags, context), source));
        const envFiles = await readEnvFiles(
          command.getOptionValue("interactive") === true ? { "-i": ["-"] } : {},
        );
        const run = await oneOffOf(
          { ...line, envFiles },
          () => connect(flags, context),
          context.console.interrupted,
        );
        if (options.manifest === true) await show(context, flags, shortManifest(run.spec), manifestText);
        else {
          const client = connect(flags, context);
          await refuseUnfinishedData(client, [run.spec]);
          for (const text of await ownVolumeNotes(client, run.spec)) await note(text);
          for (const { reason } of (await exposureNotes(client, [run.spec], []))(run.spec))
            await note(reason);
          context.exitCode = await runOneOff(client, context, { ...run, timeoutMs });
        }
      } catch (error) {
        throw errorCode(error) === "EPIPE" ? error : new RunFailure(error);
      }
      return;
    }
    const line = {
      image: imageOf(image),
      command: args,
      namespace: flags.namespace,
      typed,
      envFiles: await readEnvFiles(),
      note,
    };
    const written = await specOfRun(line, context.console.interrupted);
    if (options.manifest === true) {
      await show(context, flags, shortManifest(written), manifestText);
      return;
    }
    const client = connect(flags, context);
    const { spec: withPort } = await withImagePort(client, written);
    const read = imageReader(client);
    const [missing] = await missingImageErrors(client, withPort, undefined, { read });
    if (missing !== undefined) throw missing;
    const withVolumes = imageVolumeResolver(client, { read, formatTmpfs: (target) => `--tmpfs ${target}` });
    const spec = await withVolumes(withPort, undefined);
    await refuseUnfinishedData(client, [spec]);
    for (const text of await ownVolumeNotes(client, spec)) await note(text);
    const response = await client.declare(spec, { createOnly: true });
    const notes = [
      ...(await exposureNotes(client, [spec], []))(spec),
      ...portNotes(spec, await networkFor(client, [spec])),
      ...scrapeNotes(spec),
      ...sleepNotes(spec),
      ...(await surveyHosts(client, [spec])).notesOf(spec),
    ];
    const write = { kind: "deployment", key: spec, response, notes, job: spec.job } as const;
    await showWrites(context, client, [write], flags);
  });
}

function imageOf(typed: string | undefined): string {
  const help = "add --help to see the usage";
  if (typed === undefined) throw usageFailure("missing required argument 'image'", help);
  const image = parseImage(typed);
  if (image.ok) return image.value;
  throw usageFailure(`invalid <image>: '${typed}' ${image.error}`, help);
}
