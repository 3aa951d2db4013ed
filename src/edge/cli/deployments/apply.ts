import { deploymentName, type DeploymentSpec } from "../../../model/spec.ts";
import { parseSpan } from "../../manifest/quantity.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { portNotes, networkFor } from "./port-notes.ts";
import { writeManifests } from "./manifest.ts";
import { withMissing } from "./make-missing.ts";
import { envFileOption, fileOption, profileOption, readSpecs } from "./manifest-files.ts";
import { connect, givenNamespace, type Program } from "../root.ts";
import { gatherings } from "./gathered.ts";
import { specsForFleet } from "./held-back.ts";
import { handOver, heldUp, successorsOf } from "./handed-ports.ts";
import { applicationOption, leftOver, pruneOption, refuseBlindPrune, tellLeftOver } from "./left-over.ts";
import { pullOption, tagNotes, tagsOfSpecs } from "./moved-tags.ts";
import { writeEach } from "./several-writes.ts";
import { dataFirst, notMadeYet, thereAlready } from "./there-already.ts";
import { showWrites, waitTimeoutMsDefault, type Write } from "./writes.ts";

export function registerApply(program: Program, context: CliContext): void {
  program
    .command("apply")
    .option(...fileOption)
    .option(...envFileOption)
    .option(...profileOption)
    .option(...pruneOption)
    .option(...applicationOption)
    .addOption(pullOption())
    .option("--manifest", "print manifests that declare the same, and change nothing")
    .option("--wait", "until all replicas run")
    .option("--timeout <span>", "how long to wait", flag(parseSpan), waitTimeoutMsDefault)
    .action(async (options, command) => {
      const flags = command.optsWithGlobals();
      const files = await readSpecs(flags, givenNamespace(command, flags, context), context);
      const { missing } = files;
      if (options.manifest === true) return writeManifests(context, flags, files.specs);
      if (flags.prune === true) refuseBlindPrune(files);
      const client = connect(flags, context);
      const { specs, notesOf } = await specsForFleet(client, files);
      const network = await networkFor(client, specs);
      const left = await leftOver(client, files);
      const there = await thereAlready(client, specs);
      const tagsOf = await tagsOfSpecs(client, specs, flags);
      const gathered = gatherings(specs, there, flags.prune === true ? left : []);
      const write = async (spec: DeploymentSpec): Promise<Write> => {
        const tags = tagsOf(spec);
        const answer = await withMissing(spec, notMadeYet(missing, spec, there), () =>
          client.declare(spec, { createOnly: false, pins: tags.pins }),
        );
        return {
          key: spec,
          answer: {
            ...answer,
            notes: [
              ...answer.notes,
              ...notesOf(spec),
              ...portNotes(spec, network),
              ...(gathered.get(deploymentName(spec)) ?? []),
              ...tagNotes(tags),
            ],
          },
        };
      };
      const successors = await successorsOf(client, specs, left);
      const others = dataFirst(specs, there).filter((spec) => !successors.includes(spec));
      const declared = await writeEach(others, write);
      const isPruning = flags.prune === true;
      // What was renamed is not gone before its successor is there, unless that needs its port.
      const pruned =
        isPruning && declared.refusals.length === 0
          ? await handOver(client, { left, successors }, write)
          : heldUp(successors, left, { isPruning });
      if (pruned.writes.length === 0) await tellLeftOver(context, flags, { left, isKept: isPruning });
      await showWrites(context, client, [...declared.writes, ...pruned.writes], flags, {
        refusals: [...declared.refusals, ...pruned.refusals],
        isCutOff: declared.isCutOff || pruned.isCutOff,
        untried: [...declared.untried, ...pruned.untried],
      });
    });
}
