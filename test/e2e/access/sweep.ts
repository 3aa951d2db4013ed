/** Probes each listener from each source, and reports the cells that differ from the table. */
import { join } from "node:path";
import { run } from "../binary.ts";
import type { Probe } from "./client.ts";
import {
  expectedOutcome,
  protocols,
  type Access,
  type Client,
  type Listener,
  type Outcome,
} from "./table.ts";

export interface Source {
  readonly name: string;
  readonly client: Exclude<Client, "itself" | "replicaOwn" | "reachingOwn">;
  /** The path of the network namespace. */
  readonly namespace: string;
  /** The machine on which the source runs. */
  readonly machine?: string;
  /** The source addresses, if the kernel would select others. A family without an address is not probed. */
  readonly from?: readonly string[];
}

export interface Target {
  readonly machine: string;
  readonly address: string;
}

export interface Cell {
  readonly listener: Listener;
  readonly probe: Probe;
  readonly expected: Outcome;
}

const onOwnMachine: Partial<Record<Client, Client>> = {
  machine: "itself",
  replica: "replicaOwn",
  reaching: "reachingOwn",
};
const isIpv6 = (address: string): boolean => address.includes(":");

function accessAt({ only, here, elsewhere }: Listener, { machine, address }: Target): Access {
  if (only?.includes(address) === false) return "nothing";
  return machine === "n1" ? here : elsewhere;
}

export function cellsOf(source: Source, target: Target, listeners: readonly Listener[]): readonly Cell[] {
  const { address } = target;
  const from = source.from?.find((one) => isIpv6(one) === isIpv6(address));
  if (source.from !== undefined && from === undefined) return [];
  const client =
    (source.machine === target.machine ? onOwnMachine[source.client] : undefined) ?? source.client;
  return listeners.flatMap((listener) => {
    const { port, server, protocol: only } = listener;
    const expected = expectedOutcome(accessAt(listener, target), client);
    const probe = { from, address, port, isMute: server === undefined, mayBeSilent: expected === "closed" };
    return (only === undefined ? protocols : [only]).map((protocol) => ({
      listener,
      expected,
      probe: { ...probe, protocol },
    }));
  });
}

export async function sendProbes(namespace: string, probes: readonly Probe[]): Promise<readonly string[]> {
  const words = ["nsenter", `--net=${namespace}`, process.execPath, join(import.meta.dir, "client.ts")];
  const { code, out, errors } = await run(words, {}, JSON.stringify(probes));
  if (code !== 0) throw new Error(`the client in ${namespace} failed: ${errors}`);
  return JSON.parse(out);
}

/** Returns one line for each listener and wrong result, with the addresses and protocols that have this result. */
export async function differences(source: Source, cells: readonly Cell[]): Promise<readonly string[]> {
  const results = await sendProbes(
    source.namespace,
    cells.map(({ probe }) => probe),
  );
  const wrong = cells.flatMap(({ listener, probe, expected }, at) => {
    const result = results[at] ?? "";
    const found = result === (listener.server ?? "connected") ? "open" : result;
    if (found === expected || (expected === "closed" && ["refused", "silent"].includes(found))) return [];
    const title = `${source.name} -> ${listener.form} (${listener.port}): ${found}, expected ${expected}`;
    return [{ title, place: `${probe.address}/${probe.protocol}` }];
  });
  return [...Map.groupBy(wrong, ({ title }) => title)].map(
    ([title, same]) => `${title}, at ${same.map(({ place }) => place).join(" ")}`,
  );
}
