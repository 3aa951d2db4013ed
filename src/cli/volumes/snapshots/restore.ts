/** `muster volume restore` and `muster volume clone`, which are one request with different targets. */
import { snapshotKeyOf } from "../../../client/snapshots-client.ts";
import { waitForUsers } from "../../../client/waiting/restored-users.ts";
import { joined } from "../../../format/counting.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { formatData, type RestoreRequest } from "../../../model/storage/snapshot.ts";
import { connect, show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import type { VolumeCommand } from "../volume-command.ts";
import { dataHelp, resolveData } from "./data-argument.ts";
import { Progress, resultOf, runOperation, timeoutOption, type Invocation } from "./progress.ts";
import { findSnapshot, snapshotHelp } from "./snapshot-argument.ts";

const forgetLostOption = [
  "--forget-lost",
  "abandon the present data if its machines are down; this cannot be undone",
] as const;

export function registerRestore(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("restore")
    .description(
      "replace data with its snapshot, and keep the replaced data as another snapshot; the deployments that use the data restart",
    )
    .argument("<snapshot>", snapshotHelp)
    .option(...forgetLostOption)
    .addOption(timeoutOption())
    .action(async (text, { forgetLost }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
      const { of } = snapshot;
      const into = of.name === undefined ? of : { replica: 0, ...of };
      const request = {
        snapshot: snapshotKeyOf(snapshot),
        into,
        replace: true,
        ...omitUndefined({ forgetLost }),
      };
      await runRestore({ client, context, flags }, request, argument);
    });
}

export function registerClone(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("clone")
    .description("copy a snapshot into the volumes of another deployment, or into another shared volume")
    .argument("<snapshot>", snapshotHelp)
    .argument("<target>", dataHelp)
    .option("--replace", "replace the target's data, and keep that data as a snapshot")
    .option(...forgetLostOption)
    .addOption(timeoutOption())
    .action(async (text, target, { replace, forgetLost }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const into = await resolveData(client, target, flags.namespace);
      const { snapshot, argument } = await findSnapshot(client, text, flags.namespace);
      const request = { snapshot: snapshotKeyOf(snapshot), into, ...omitUndefined({ replace, forgetLost }) };
      await runRestore({ client, context, flags }, request, argument, "cloned");
    });
}

/** Prints the result before it waits for the deployments, so that the user can undo a restore that breaks them. */
export async function runRestore(
  invocation: Invocation,
  request: RestoreRequest,
  source: string,
  verb: "restored" | "cloned" = "restored",
): Promise<void> {
  const { client, context, flags } = invocation;
  const before = await client.deployments(request.into.namespace);
  const done = await runOperation(invocation, ({ snapshots }) => snapshots.restore(request));
  const replaced = done.name === undefined ? undefined : (await resultOf(client, done)).argument;
  const undo =
    replaced === undefined
      ? ""
      : `the replaced data is the snapshot ${replaced}\nto undo this, run: muster volume restore ${replaced}\n`;
  await show(
    context,
    flags,
    { source, replaced, ...done },
    () => `${formatData(done.of)} on ${done.nodeName}: ${verb} from ${source}\n${undo}`,
  );
  const progress = new Progress(invocation);
  const running = await waitForUsers(client, done, before, {
    signal: context.console.interrupted,
    timeoutMs: flags.timeout,
    onPoll: (state) => progress.show(state),
  }).finally(() => progress.clear());
  if (flags.json !== true && running.length > 0) await context.console.write(`${joined(running)}: running\n`);
}
