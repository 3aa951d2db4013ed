/**
 * Samples of the time until a replica's response begins, because HAProxy's statistics have no percentiles. The
 * samples are entries of a map, with random keys that bound their number for each server.
 */
import { latencySamplesMax } from "../../../model/ingress/traffic.ts";
import type { SendCommand } from "./master.ts";

export const latencyFile = "latencies.map";

/** The backend rule that picks the requests. A busy site has only some of them timed, which keeps the cost low. */
export const samplingRule =
  "http-request set-var(txn.began) date(0,us) if { be_sess_rate lt 400 } or { rand(128) eq 0 }";

/** Returns the frontend rules that store a sample. `set-map` needs a map that some expression has loaded. */
export function latencyRules(directory: string): readonly string[] {
  const map = `${directory}/${latencyFile}`;
  return [
    `acl unused str(-),map(${map}) -m found`,
    `http-response set-map(${map}) %[be_name]/%[srv_name]/%[rand(${latencySamplesMax})] %[date(0,us),sub(txn.began)] if { var(txn.began) -m found }`,
  ];
}

/** Milliseconds by `backend/server`. */
export type Latencies = ReadonlyMap<string, readonly number[]>;

export async function takeLatencies(send: SendCommand, directory: string): Promise<Latencies> {
  const entries = await send(`show map ${directory}/${latencyFile}`);
  await send(`clear map ${directory}/${latencyFile}`);
  // The pattern skips a negative time, which follows a step of the clock.
  const byServer = Map.groupBy(entries.matchAll(/^0x\w+ (\S+)\/\d+ (\d+)$/gm), ([, path = ""]) => path);
  return new Map([...byServer].map(([path, all]) => [path, all.map(([, , us]) => Number(us) / 1_000)]));
}
