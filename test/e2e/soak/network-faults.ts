/** Faults that drop packets on the lab's switch. Each function returns the repair. */
import { mustRun } from "../binary.ts";
import { registryHost, type Fleet } from "../fleet.ts";
import { onSwitch } from "../floating-lab.ts";

type Repair = () => Promise<unknown>;

/** Drops a fifth of the packets in each direction between a machine and the other machines. */
export function losePackets(fleet: Fleet, machine: string): Promise<Repair> {
  const matches = ["iifname", "oifname"].map(
    (way) => `${way} p${machine.slice(1)} numgen random mod 100 < 20`,
  );
  return drop(fleet, `loss-${machine}`, "forward", matches);
}

/** The registry stops responding, so a pull must time out. */
export function blockRegistry(fleet: Fleet): Promise<Repair> {
  return drop(fleet, "registry", "input", [`tcp dport ${registryHost.split(":")[1]}`]);
}

async function drop(fleet: Fleet, table: string, hook: string, matches: readonly string[]): Promise<Repair> {
  const nft = (command: string): Promise<string> => mustRun(onSwitch(fleet, "nft", command));
  const rules = matches.map((match) => `${match} drop;`).join(" ");
  await nft(`table bridge ${table} { chain drops { type filter hook ${hook} priority 0; ${rules} }; }`);
  return () => nft(`delete table bridge ${table}`);
}
