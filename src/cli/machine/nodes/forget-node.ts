/** `muster node forget`: permanently removes a machine from the fleet. */
import type { ForgottenView } from "../../../api/fleet.ts";
import { formatUnreached } from "../../../model/fleet/listing.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { nodesNamed, isUp } from "../../../model/fleet/member.ts";
import type { NodeView } from "../../../model/views.ts";
import { connect, show } from "../../root.ts";
import { storesNeeding, formatStores } from "../../../client/queries/store-quorum.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { nodeDataLoss } from "../../../client/queries/node-data-loss.ts";
import type { NodeCommand } from "./node-command.ts";
import { withVolumeNames } from "../../../format/volume-names.ts";

export function registerForget(node: NodeCommand, context: CliContext): void {
  node
    .command("forget")
    .description(
      "permanently remove a machine that will not return, for example because it was stolen, sold or destroyed",
    )
    .argument("<node>", "node name or id prefix")
    .option("--yes", "confirm the removal; without this flag, only the consequences are shown")
    .option("--force", "proceed even if most of the remaining machines are down")
    .action(async (wanted, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const { nodes, coverage } = await client.listNodes({});
      if (coverage !== undefined && options.force !== true)
        throw new ProblemError({
          code: "unreachable",
          message: `nothing was changed: ${formatUnreached(coverage)} did not respond, and machines in that part may need an invite to return after the keys change`,
          next: "try again when those machines are reachable, or add --force",
        });
      const named = nodesNamed(nodes, wanted);
      // A replacement machine may have the name of the lost one.
      const found =
        named.find((one) => !isUp(one)) ?? named[0] ?? nodes.find(({ id }) => id.startsWith(wanted));
      const stores = found === undefined ? [] : await storesNeeding(client, found.name);
      if (options.yes !== true) {
        const hidden =
          coverage === undefined ? [] : ["deployments that only unreachable machines know may lose data"];
        const losses =
          found === undefined || isUp(found)
            ? undefined
            : [...(await nodeDataLoss(client, found.id)), ...hidden];
        throw confirmationError(found?.name ?? wanted, { found, nodes, stores, losses });
      }
      const response = await client.forgetNode(wanted, options.force === true);
      await show(context, flags, response, ({ name }) => `${name} is forgotten: the fleet has new keys\n`);
      for (const note of notesOn(response, stores))
        await context.console.writeError(`note: ${withVolumeNames(note)}\n`);
    });
}

interface Situation {
  readonly found: NodeView | undefined;
  readonly nodes: readonly NodeView[];
  /** The stores that have no quorum without the machine to be forgotten. */
  readonly stores: readonly string[];
  /** The consequences for each deployment. Undefined unless the machine is known to be down. */
  readonly losses: readonly string[] | undefined;
}

function confirmationError(name: string, { found, nodes, stores, losses }: Situation): Error {
  const lost = stores.length === 0 ? "" : `; without ${name} there is no quorum for ${formatStores(stores)}`;
  const details =
    losses?.length === 0
      ? "; no deployment has data there"
      : (losses ?? []).map((loss) => `\n  ${loss}`).join("");
  const staying = nodes.filter((node) => node !== found && node.status !== "left");
  return usageFailure(
    `this would remove ${name} permanently: the fleet's keys would change on ${staying.map((node) => node.name).join(", ")}, and data that exists only on ${name} would be abandoned${lost}${details}`,
    found?.status === "alive"
      ? `${name} is up, and only a dead machine can be forgotten; run muster down --forget on ${name} instead`
      : "add --yes to confirm; if you do not recognize one of the machines that get the new keys, forget that machine too",
  );
}

function notesOn(
  { name, untold, waiting, secretKey, notes = [] }: ForgottenView,
  stores: readonly string[],
): readonly string[] {
  return [
    ...notes,
    ...(stores.length === 0
      ? []
      : [
          `there is no quorum for ${formatStores(stores)}: muster recover --lost-are-off rebuilds each from the remaining copies`,
        ]),
    ...untold.map((node) => `${node} gets the new keys when it is back online`),
    ...(untold.length === 0
      ? []
      : [
          `a machine without the new keys still trusts ${name}: if ${name} was stolen and can reach that machine, forget that machine too`,
        ]),
    ...(waiting.length === 0
      ? []
      : [
          `no leader responds for ${waiting.join(", ")}, which may be waiting for data on ${name}: muster cohort show explains why; run this command again once a leader responds`,
        ]),
    secretKey.isRotated
      ? `the key for secrets is rotated: ${name} cannot decrypt new values, but may know the existing ones, so change them, including the credentials of add-ons and of volume backups`
      : `the rotation of the key for secrets is pending, and happens automatically; until then ${name} can also decrypt new secrets, so change your secrets afterwards`,
    `anyone who controlled ${name} could have granted access: review muster access ls`,
    "earlier invites are revoked, and earlier fleet backups still open, but have only the keys that the removed machine knows: run muster backup again",
  ];
}
