/** Scales a deployment, and lets its shared replicated volumes seek capacity for the new number of replicas. */
import type { MusterClient } from "../../client/muster-client.ts";
import { placedHolders } from "../../manifest/volume-groups.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import { heldVolumeOf } from "../../model/storage/volume-holder.ts";
import type { Key } from "../declared.ts";

export async function scale(
  client: MusterClient,
  key: Key,
  replicas: number,
): ReturnType<MusterClient["scale"]> {
  const response = await client.scale(key, replicas);
  try {
    if (heldVolumesOf((await client.inspect(key)).spec.template).length > 0) await updateHolders(client, key);
    return response;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const note = `the capacity that its shared volumes seek may be outdated: ${error.message}; scale it again`;
    return { ...response, notes: [...response.notes, note] };
  }
}

async function updateHolders(client: MusterClient, { namespace }: Key): Promise<void> {
  const views = (await client.deployments(namespace))
    .filter(isKnown)
    .filter(({ status }) => status === "active");
  const specs = views.map(({ spec }) => spec);
  const holders = new Map(
    specs.flatMap((spec) => {
      const volume = heldVolumeOf(spec);
      return volume === undefined ? [] : [[volume, spec] as const];
    }),
  );
  for (const { name, holder } of placedHolders(holders, specs, specs)) {
    const basis = views.find((view) => view.name === name);
    const { userResources: before, ...rest } = basis?.spec.holder ?? {};
    const userResources = holder?.userResources;
    if (basis === undefined || Bun.deepEquals(before, userResources)) continue;
    const spec = { ...basis.spec, holder: { ...rest, ...omitUndefined({ userResources }) } };
    await client.declare(spec, { createOnly: false, basis });
  }
}
