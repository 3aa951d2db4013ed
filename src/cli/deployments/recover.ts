import type { CliContext } from "../terminal/console.ts";
import { connect, show, type Program } from "../root.ts";
import { confirmOff, formatOff } from "../lost-are-off.ts";
import { usageFailure } from "../terminal/failure.ts";
import { deploymentTarget } from "../terminal/target.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { flag } from "../terminal/flags.ts";
import { showWrites, waitTimeoutMsDefault } from "./writes.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import { isGuest } from "../../model/storage/guest.ts";
import { isHolder, usersOf, usesHolder } from "../../model/storage/held-volumes.ts";
import { onDeploymentOrVolume } from "../volumes/volume-target.ts";

export function registerRecover(program: Program, context: CliContext): void {
  program
    .command("recover")
    .argument(
      "[name]",
      "NAME or NAMESPACE/NAME of a deployment, or of a shared replicated volume; optional with --lost-are-off",
    )
    .option(
      "--may-run-twice",
      "also recover an exclusive deployment; a machine that is wrongly considered lost may then run a second copy, and a replicated volume continues from its surviving copy without that machine's later writes",
    )
    .option("--wait", "wait until all replicas are running and ready")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault)
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      if (name === undefined) {
        if (flags.lostAreOff !== true)
          throw usageFailure(
            "missing required argument 'name'",
            "name a deployment, or confirm with --lost-are-off that the lost machines are powered off",
          );
        return show(context, flags, await confirmOff(client), formatOff);
      }
      const { key, response } = await onDeploymentOrVolume(
        client,
        deploymentTarget(name, flags.namespace),
        async (one) => ({ key: one, response: await client.recover(one, options.mayRunTwice === true) }),
      );
      const notes = [...response.notes, ...(await remainingRecoveries(client, key))];
      await showWrites(
        context,
        client,
        [{ kind: "deployment", key, response: { ...response, notes } }],
        flags,
      );
    });
}

/** A shared replicated volume and each of its users have their own cohorts, which are recovered separately. */
async function remainingRecoveries(client: MusterClient, key: DeploymentKey): Promise<readonly string[]> {
  const view = await client.inspect(key).catch(ignoreRefusal);
  if (view === undefined || !(isHolder(view) || isGuest(view.spec.template))) return [];
  const all = (await client.deployments(key.namespace).catch(ignoreRefusal)) ?? [];
  return [...all.filter((one) => usesHolder(view, one)), ...usersOf(view, all).users]
    .filter(({ freshness }) => freshness.source !== "steward")
    .map(deploymentName)
    .map(
      (deployment) => `${deployment} has no leader either; run ${commandOf({ kind: "recover", deployment })}`,
    );
}
