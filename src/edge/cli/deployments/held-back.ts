/** What of Compose files waits until the last machine is upgraded. */
import { ProblemError } from "../../../model/problem.ts";
import { isBehind, protocolOfSpec } from "../../../model/protocol.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { ReadSpecs } from "./manifest-files.ts";

export interface SpecsForFleet {
  readonly specs: readonly DeploymentSpec[];
  readonly notesOf: (spec: DeploymentSpec) => readonly string[];
}

/** The specs of the files as this fleet can have them now. */
export async function specsForFleet(client: MusterClient, files: ReadSpecs): Promise<SpecsForFleet> {
  const nodes = files.earlier.length === 0 ? [] : await client.nodes();
  const notes = new Map<DeploymentSpec, readonly string[]>();
  const specs = await Promise.all(
    files.specs.map(async (spec) => {
      const earlier = files.earlier.find((one) => deploymentName(one.spec) === deploymentName(spec));
      if (earlier === undefined) return spec;
      const needed = protocolOfSpec(spec);
      // An agent that does not tell is behind itself.
      const behind = nodes.filter(({ status, protocol, self }) =>
        protocol === undefined ? self : status !== "left" && isBehind(protocol, needed),
      );
      if (behind.length === 0 || (await hasAlready(client, spec, needed))) return spec;
      const names = behind.map(({ name }) => name).join(", ");
      notes.set(earlier.spec, [
        `held back by the earlier release on ${names}: ${earlier.without.join("; ")}. Apply again once all machines are upgraded`,
      ]);
      return earlier.spec;
    }),
  );
  return { specs, notesOf: (spec) => notes.get(spec) ?? [] };
}

/** Then a machine has joined late, which is no reason to take something away. */
async function hasAlready(client: MusterClient, spec: DeploymentSpec, needed: number): Promise<boolean> {
  try {
    const view = await client.inspect(spec);
    return view.status === "active" && protocolOfSpec(view.spec) >= needed;
  } catch (error) {
    if (error instanceof ProblemError) return false;
    throw error;
  }
}
