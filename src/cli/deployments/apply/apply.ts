import { Option } from "@commander-js/extra-typings";
import { apply, type Applied } from "../../../applying/apply.ts";
import type { ApplyOptions, AreRunning } from "../../../applying/kind.ts";
import { waitForAll, type Missed } from "../../../applying/waiting.ts";
import { parseDuration } from "../../../manifest/values/quantity.ts";
import { connect, explicitNamespace, type Program } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { flag } from "../../terminal/flags.ts";
import {
  applicationOption,
  envFileOption,
  fileOption,
  namesArgument,
  onlyOption,
  profileOption,
  pruneOption,
  switchDataOption,
  pullOption,
  readChosen,
} from "./file-flags.ts";
import { selectionOf } from "./file-selection.ts";
import { printOrphanNotes } from "./notes.ts";
import { prepareGitopsNotes } from "../gitops-notes.ts";
import { printCrashOutput } from "../status/crash-output.ts";
import { equivalentDeployments, writeManifests } from "./manifest.ts";
import { waitWithProgress } from "../wait-with-progress.ts";
import { printWriteNotes, showWrites, waitTimeoutMsDefault } from "../writes.ts";
import { messageOutput } from "./file-messages.ts";
import { declaredKeys } from "../../../applying/declared.ts";
import { gitCommitOf } from "../../../applying/releases/git-commit.ts";
import { authorOf, undoCommand } from "../releases/application.ts";
import { applyAtomically, requireApplication } from "../releases/atomic.ts";
import type { Write } from "../../../applying/changes.ts";

export function registerApply(program: Program, context: CliContext): void {
  program
    .command("apply")
    .argument(...namesArgument)
    .option(...fileOption)
    .option(...onlyOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...pruneOption)
    .option(...switchDataOption)
    .option(...applicationOption)
    .addOption(pullOption())
    .option("--build", "first build the images of Compose services on this computer, and load them")
    .addOption(
      new Option("--builder <program>", "the program for --build (default: the first that works)").choices([
        "docker",
        "buildah",
      ] as const),
    )
    .option("--manifest", "print the equivalent manifests without applying them")
    .option("--wait", "wait until all replicas are running and unscheduled jobs have succeeded")
    .option("--atomic", "wait (by default for 10m), and undo the whole release if a part of it fails")
    .option(
      "--timeout <duration>",
      "how long to wait; also limits the wait before pruning",
      flag(parseDuration),
      waitTimeoutMsDefault,
    )
    .action(async (names, options, command) => {
      const flags = command.optsWithGlobals();
      if (options.builder !== undefined && options.build !== true)
        throw usageFailure("--builder has no effect without --build", "add --build");
      if (options.atomic === true && options.switchData === true)
        throw usageFailure("--atomic cannot undo a release with --switch-data", "use --wait instead");
      const declared = await readChosen(
        { ...flags, command: "apply", names, mayBeOffline: options.manifest === true },
        explicitNamespace(command, flags, context),
        context,
      );
      if (options.manifest === true)
        return writeManifests(context, flags, await equivalentDeployments(context, declared));
      if (options.atomic === true) requireApplication(declared);
      const client = connect(flags, context);
      const [file] = declared.coverage?.read ?? [];
      const commit = file === undefined ? undefined : gitCommitOf(file);
      const built =
        options.build &&
        (await (await import("./build.ts")).buildImages(client, declared, options.builder, context));
      const { onMessages, withMessages } = messageOutput(context, flags);
      const noteGitops = await prepareGitopsNotes(context, flags, client, declaredKeys(declared));
      const noting = { ...flags, printed: new Set<string>() };
      const missed: Missed[] = [];
      const areRunning: AreRunning = async (written) => {
        await printWriteNotes(context, written, noting);
        const waited = await waitWithProgress(context, flags.timeout, (wait) =>
          waitForAll(client, written, wait),
        );
        missed.push(...waited.missed);
        return missed.length === 0;
      };
      const applyOptions: ApplyOptions = {
        ...options,
        release: {
          author: await authorOf(context, client),
          commit,
          isAtomic: options.atomic,
          selection: declared.composed && selectionOf(flags, context),
        },
        built,
        areRunning,
        onMessages,
      };
      const onApplied = async (applied: Applied): Promise<Applied> => {
        await noteGitops(applied.writes);
        await printOrphanNotes(context, flags, applied.left);
        await printWriteNotes(context, withWarnings(applied.writes, applied.warnings), noting);
        return applied;
      };
      const { releases, warnings, ...rest } = await (options.atomic === true
        ? applyAtomically(context, client, { declared, options: applyOptions, onApplied }, noting)
        : apply(client, declared, applyOptions).then(onApplied));
      const undoCommands = releases.flatMap((key) =>
        key.number > 1 && options.atomic !== true ? undoCommand(key) : [],
      );
      const writes = withMessages(withWarnings(rest.writes, warnings));
      const shown = {
        ...noting,
        ...(options.atomic && { wait: true as const, isVerified: releases.length > 0 }),
        undoCommands,
      };
      if (missed.length === 0) return showWrites(context, client, writes, shown, rest);
      // `--prune` has already waited for the written deployments, and that wait failed. Skip `--wait`, which
      // would only double the timeout.
      const { wait: _wait, ...unwaiting } = shown;
      const [failed, refusals] = [missed.map(({ write }) => write.key), missed.map(({ failure }) => failure)];
      if (flags.json !== true) await printCrashOutput(context, client, failed);
      await showWrites(context, client, writes, unwaiting, { ...rest, refusals });
    });
}

/** The JSON output is a list of writes, so the first write carries the warnings of the whole apply. */
function withWarnings([first, ...rest]: readonly Write[], warnings: readonly string[]): readonly Write[] {
  const notes = warnings.map((reason) => ({ kind: "release", reason }) as const);
  return first === undefined ? [] : [{ ...first, notes: [...(first.notes ?? []), ...notes] }, ...rest];
}
