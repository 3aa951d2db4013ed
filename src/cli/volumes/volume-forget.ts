/** `muster volume forget`: abandons the data on a lost machine. */
import type { AbandonedView, DeploymentKey } from "../../api/deployments.ts";
import { CommandFailure } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { joined } from "../../format/counting.ts";
import { isHolderName, wordedFor, formatSubject } from "../../format/volume-names.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { isSameName } from "../../model/fleet/member.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { hasCode, ignoreRefusal } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import { formatData, type DataRef } from "../../model/storage/snapshot.ts";
import { deploymentsOf, volumesOf, type VolumeUse } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import { connect, show } from "../root.ts";
import { confirm } from "../terminal/confirm.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { noteOutdatedJobs } from "./outdated-jobs-note.ts";
import { refusePart } from "./data-name.ts";
import type { VolumeCommand } from "./volume-command.ts";
import {
  candidatesOf,
  declaredIn,
  findNamed,
  keyOf,
  refuseOtherKinds,
  resolveName,
  withOnlyVolume,
} from "./volume-target.ts";

const emptyStart =
  "Its replicas start on another machine with an empty volume, unless that machine has older data";

export function registerForget(volume: VolumeCommand, context: CliContext): void {
  volume
    .command("forget")
    .description(
      "abandon the data on a permanently lost machine, so that the replicas waiting for it start elsewhere, from another copy or with an empty volume",
    )
    .argument("<name>", "a deployment, DEPLOYMENT/VOLUME, or a shared volume")
    .argument("<node>", "the lost machine")
    .option("--yes", "skip the confirmation prompt")
    .option("--dry-run", "only show what would be lost, and from which data each replica would continue")
    .action(async (name, node, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const key = await recordingKey(client, name, flags.namespace, node);
      const deployment = deploymentName(key);
      const quoted = (note: string): string => wordedFor(key.name, note);
      const formatPreview = ({ notes = [] }: AbandonedView): string =>
        [`This abandons the data of ${formatSubject(key)} on ${node}:`, ...notes.map(quoted)]
          .map((line) => sanitize(line))
          .join("\n  ");
      if (options.dryRun === true) {
        const preview = { ...key, node, forgotten: false, ...(await client.previewForgetData(key, node)) };
        return show(context, flags, preview, () => `${formatPreview(preview)}\nNothing was changed.\n`);
      }
      if (options.yes !== true && context.console.terminal !== undefined) {
        const preview = await client.previewForgetData(key, node);
        const stop = isHolderName(key.name)
          ? "stop the volume's users"
          : `run: ${commandOf({ kind: "stop", deployment })}`;
        await confirm(
          context.console,
          `${formatPreview(preview)}\nTo restore a backup before the replicas start, first ${stop}`,
        );
      }
      const abandoned = await client.forgetData(key, node);
      const outcome = abandoned.notes?.map((note) => `\n  ${quoted(note)}`).join("") ?? ` ${emptyStart}.`;
      await show(
        context,
        flags,
        { ...key, node, forgotten: true, ...abandoned },
        () => `${formatSubject(key)}: the data on ${node} is abandoned.${outcome}\n`,
      );
      await noteOutdatedJobs({ client, context, flags }, key);
    });
}

/** Returns the deployment whose record ties the data to `node`. Throws if that would abandon more than was named. */
async function recordingKey(
  client: MusterClient,
  text: string,
  namespace: string,
  node: string,
): Promise<DeploymentKey> {
  const candidates = await candidatesOf(client, text, namespace);
  // A deleted deployment keeps its data, which no listing shows while the node is down.
  for (const candidate of candidates) {
    const key = keyOf(candidate.data);
    if ((candidate.volumes ?? candidate.data.replica) !== undefined || !namePattern.test(key.name)) continue;
    if ((await findNamed(client, [candidate]).catch(ignoreRefusal))?.deployment !== undefined) break;
    const hasRecord = await client.previewForgetData(key, node).then(
      () => true,
      (error: unknown) => !hasCode(error, "not-found", "forbidden"),
    );
    if (hasRecord) return key;
  }
  const given = await resolveName(client, candidates);
  const hasCsi = given.uses.some(({ storage }) => storage === "csi");
  const named = hasCsi ? given : await withOnlyVolume(client, given);
  const { data, deployment, volumes } = named;
  if (!hasCsi && (volumes !== undefined || deployment === undefined))
    refuseOtherKinds(named, "no replica waits for a machine because of it");
  if (deployment === undefined)
    return data.name === undefined && named.exists ? userOf(client, data, node) : keyOf(data);
  if (data.name === undefined || !isKnown(deployment)) return keyOf(data);
  refusePart(
    named,
    boundVolumesOf(deployment).map(({ volume }) => volume),
  );
  const places = [
    ...(deployment.homes ?? []),
    ...(deployment.copies ?? []).flatMap(({ replica, copies }) =>
      copies.map((copy) => ({ ...copy, replica })),
    ),
  ].filter((place) => isSameName(place.nodeName, node) || place.node.startsWith(node));
  // Only a local volume has a place, so the attachment of a CSI volume may be any replica's.
  const mayHaveOthers = hasCsi && deployment.desired > 1;
  if (data.replica !== undefined && (mayHaveOthers || places.some(({ replica }) => replica !== data.replica)))
    throw usageFailure(
      `this command abandons the data of all replicas of ${deploymentName(deployment)} on ${node}, not only of replica ${data.replica}`,
      `name the deployment without a replica: ${deploymentName(deployment)}`,
    );
  return keyOf(data);
}

/** Returns the volumes that tie the deployment's replicas to a node. */
function boundVolumesOf({ spec }: DeploymentView): readonly VolumeUse[] {
  return volumesOf(spec).filter(({ stores, storage }) => stores || storage === "csi");
}

/** Returns a user of a plain shared volume that has no other data. Abandoning its data releases all users. */
async function userOf(client: MusterClient, data: DataRef, node: string): Promise<DeploymentKey> {
  const users = deploymentsOf(data, await declaredIn(client, data.namespace), { role: "stores" });
  const user = users.find((view) => boundVolumesOf(view).length === 1);
  if (user !== undefined) return { namespace: user.namespace, name: user.name };
  const [first] = users;
  if (first === undefined)
    throw new CommandFailure({
      code: "conflict",
      message: `no deployment mounts ${formatData(data)}, so no replica waits for ${node} because of it`,
      next: "muster volume rm removes the volume",
    });
  const deployment = deploymentName(first);
  throw usageFailure(
    `${formatData(data)} can only be abandoned together with the other volumes of ${joined(users.map(deploymentName))}`,
    `run ${commandOf({ kind: "forget-data", deployment, nodeName: node })}`,
  );
}
