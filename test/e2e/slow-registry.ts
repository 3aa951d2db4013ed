/** A lab's registry behind a slow link. Traffic between the machines does not pass the limit. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { largeImage, writeLayout } from "../integration/served-image.ts";
import { registryHost, type Fleet } from "./fleet.ts";

/** Pushes an image with one layer of this size, and returns its reference. */
export async function pushLargeImage(fleet: Fleet, mebibytes: number, seed: number): Promise<string> {
  const layout = join(fleet.directory, "large");
  await writeLayout(layout, largeImage(mebibytes, seed));
  const reference = await fleet.push(layout, "1", `large-${seed}`);
  await rm(layout, { recursive: true });
  return reference;
}

/** Sets the registry's total rate. Returns a function that counts the bytes sent since, with packet headers. */
export async function throttleRegistry(fleet: Fleet, megabits: number): Promise<() => Promise<number>> {
  const addresses = await fleet.inSwitch(
    "ip",
    "-brief",
    "address",
    "show",
    "to",
    registryHost.replace(/:\d+$/, ""),
  );
  const [device = ""] = addresses.split(" ");
  const limit = ["tbf", "rate", `${megabits}mbit`, "burst", "128kb", "latency", "200ms"];
  await fleet.inSwitch("tc", "qdisc", "replace", "dev", device, "root", ...limit);
  const total = async (): Promise<number> =>
    Number(/Sent (\d+) bytes/.exec(await fleet.inSwitch("tc", "-s", "qdisc", "show", "dev", device))?.[1]);
  const before = await total();
  return async () => (await total()) - before;
}
