/** Fills a lab with many idle deployments, whose replicas are host processes that sleep. */
import { readFileSync } from "node:fs";
import { MusterClient } from "../../src/client/muster-client.ts";
import type { Lab } from "../../src/lab/lab.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { processesNaming, until } from "./measure.ts";

/** Number of concurrent requests. */
const concurrency = 8;
const template = singleContainer({ image: "none", command: ["sleep", "infinity"] }, { runtime: "process" });

export async function declareAll(lab: Lab, deployments: number, replicas: number): Promise<void> {
  const clients = lab.machines.map(({ name }) => new MusterClient(lab.socketOf(name)));
  let next = 0;
  const declareSome = async (): Promise<void> => {
    for (let number = next++; number < deployments; number = next++) {
      const spec = { namespace: "default", name: `idle-${number}`, replicas, template };
      await clients[number % clients.length]?.declare(spec, { createOnly: true });
    }
  };
  await Promise.all(Array.from({ length: concurrency }, declareSome));
  await until("all replicas run", 300_000, async () => {
    const running = lab.machines.reduce((sum, { name }) => sum + lab.containersOf(name).size, 0);
    await Bun.sleep(500);
    return running === deployments * replicas;
  });
}

/** Returns the process ID of a machine's agent. */
export function agentOf(lab: Lab, name: string): number {
  const agents = processesNaming(lab.socketOf(name).replace(/\/muster\.sock$/, "")).filter((pid) =>
    readFileSync(`/proc/${pid}/comm`, "utf8").startsWith("muster"),
  );
  const [agent] = agents;
  if (agent === undefined) throw new Error(`no agent runs on ${name}`);
  return agent;
}

/** Lists all deployments once a second, until the signal aborts. */
export async function poll(unix: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const second = Bun.sleep(1_000);
    await fetch("http://muster/v1/deployments", { unix, signal })
      .then((response) => response.bytes())
      .catch(() => undefined);
    await second;
  }
}
