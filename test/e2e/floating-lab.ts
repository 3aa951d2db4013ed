/** Observations of a floating IP in a lab, for its tests and its benchmark. */
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { run } from "./binary.ts";
import type { Fleet } from "./fleet.ts";

/** Applies a web server that responds with its machine's name, at a published port. */
export async function applyWeb(fleet: Fleet, name: string, port: number, fields: object): Promise<void> {
  const script = "mkdir /w; echo $(MUSTER_NODE) > /w/index.html; httpd -f -h /w & trap exit TERM; wait";
  const manifest = {
    name,
    image: fleet.image,
    command: ["sh", "-c", script],
    expand: true,
    ports: [`${port}:80`],
  };
  const file = join(fleet.directory, `${name}.json`);
  await Bun.write(file, JSON.stringify({ ...manifest, ...fields }));
  await fleet.text("n1", "apply", "--wait", "-f", file);
}

/** Returns the output of `ip` on a machine, or "" if the machine is off. */
export async function ipOn(fleet: Fleet, machine: string, ...args: readonly string[]): Promise<string> {
  return (await run(["ip", "-n", `muster-${fleet.name}-${machine}`, ...args])).out;
}

export async function holdersOf(fleet: Fleet, address: string): Promise<readonly string[]> {
  const lists = await Promise.all(
    fleet.machines.map((one) => ipOn(fleet, one, "address", "show", "to", address)),
  );
  return fleet.machines.filter((_, at) => lists[at] !== "");
}

/** Waits until exactly one machine other than `former` has the address, and returns that machine. */
export function untilOneHolder(fleet: Fleet, address: string, former?: string): Promise<string> {
  return waitFor(`one machine has ${address}`, async () => {
    const holders = await holdersOf(fleet, address);
    return holders.length === 1 && holders[0] !== former ? holders[0] : notYet(`held by: ${holders.join()}`);
  });
}

export function onSwitch(fleet: Fleet, ...words: readonly string[]): string[] {
  return ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`, ...words];
}

/** Returns the longest time without a response from `url`, from before `fault` until the first response after it. */
export async function gapMsDuring(fleet: Fleet, url: string, fault: () => Promise<unknown>): Promise<number> {
  const words = onSwitch(fleet, process.execPath, join(import.meta.dir, "longest-gap.ts"), url);
  await using client = Bun.spawn(words, {
    stdin: "pipe",
    env: { PATH: process.env["PATH"] },
    timeout: 120_000,
  });
  const output = client.stdout.getReader();
  const readLine = async (): Promise<string> => {
    const { value } = await output.read();
    if (value === undefined) throw new Error(`${url} did not respond`);
    return Buffer.from(value).toString();
  };
  await readLine();
  await fault();
  await client.stdin.end();
  return Number(await readLine());
}
