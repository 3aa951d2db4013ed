/** What of Compose files waits until the last machine is upgraded. */
import { deploymentsIn } from "../../../model/declaration.ts";
import { ProblemError } from "../../../model/problem.ts";
import { isBehind, protocolOfSpec } from "../../../model/protocol.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/spec.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";
import type { Note } from "../note.ts";

export interface SpecsForFleet {
  readonly specs: readonly DeploymentSpec[];
  readonly notesOf: (spec: DeploymentSpec) => readonly Note[];
}

/** The specs of the files as this fleet can have them now. */
export async function specsForFleet(
  client: MusterClient,
  { declarations, composed }: Declared,
): Promise<SpecsForFleet> {
  const readings = composed?.earlier ?? [];
  const nodes = readings.length === 0 ? [] : await client.nodes();
  const notes = new Map<DeploymentSpec, readonly Note[]>();
  const specs = await Promise.all(
    deploymentsIn(declarations).map(async (spec) => {
      const earlier = readings.find((one) => deploymentName(one.spec) === deploymentName(spec));
      if (earlier === undefined) return spec;
      const needed = protocolOfSpec(spec);
      // An agent that does not tell is behind itself.
      const behind = nodes.filter(({ status, protocol, self }) =>
        protocol === undefined ? self : status !== "left" && isBehind(protocol, needed),
      );
      if (behind.length === 0 || (await hasAlready(client, spec, needed))) return spec;
      const names = behind.map(({ name }) => name);
      notes.set(earlier.spec, [{ kind: "held-back", nodes: names, without: earlier.without }]);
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
