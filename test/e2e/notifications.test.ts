/**
 * Tests of the notify and nats add-ons in a fleet of three when their machine dies. Their receivers listen on
 * the lab's switch.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const host = "10.99.255.254";

const receiver = `
  const { appendFileSync } = require("node:fs");
  Bun.serve({ hostname: "${host}", port: 8080, async fetch(request) {
    appendFileSync(process.argv[1], (await request.text()) + "\\n");
    return new Response("ok");
  } });`;

/** A consumer that connects late, using the standard NATS client. */
const reader = `
  const connection = await require("@nats-io/transport-node").connect({ servers: "${host}", user: "ann", pass: "sesame" });
  const consumer = await require("@nats-io/jetstream").jetstream(connection).consumers.get("MUSTER");
  for await (const one of await consumer.fetch({ max_messages: 1000, expires: 1000 })) console.log(one.subject, one.string());
  await connection.close();`;

describe.skipIf(missing.length > 0 || !canRun("notify and nats", ["nats-server"]))("notify and nats", () => {
  let fleet: Fleet;
  const servers: Bun.Subprocess[] = [];
  const inSwitch = (...words: string[]) => ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`, ...words];
  const file = () => join(fleet.directory, "hooks");

  beforeAll(async () => {
    fleet = await Fleet.up("telling", 3);
    await Bun.write(file(), "");
    for (const words of [
      [process.execPath, "-e", receiver, file()],
      [
        "nats-server",
        "--addr",
        host,
        "--jetstream",
        "--store_dir",
        fleet.directory,
        "--user",
        "ann",
        "--pass",
        "sesame",
      ],
    ])
      servers.push(Bun.spawn(inSwitch(...words), { stdio: ["ignore", "ignore", "ignore"] }));
  });
  afterAll(async () => {
    for (const server of servers) server.kill("SIGKILL");
    await Promise.all(servers.map(({ exited }) => exited));
    await fleet.down();
  });

  async function hooks(): Promise<readonly string[]> {
    const lines = (await Bun.file(file()).text()).split("\n").slice(0, -1);
    return lines.map((line) => JSON.parse(line).text);
  }
  const stream = async () =>
    (await mustRun(inSwitch(process.execPath, "-e", reader)).catch(String)).trim().split("\n");
  const untilHas = (lines: () => Promise<readonly string[]>, words: string) =>
    waitFor(words, async () => {
      const all = await lines();
      return all.some((line) => line.includes(words)) ? all : notYet(all.join("\n"));
    });

  test("their replacements report the death of their machine, without duplicates", async () => {
    for (const machine of ["n1", "n2"]) await fleet.text("n1", "node", "cordon", machine);
    await fleet.text("n1", "run", fleet.image, "--name", "web");
    await fleet.text("n1", "add", "notify", `json=http://${host}:8080/sesame`, "gather=3s", "patience=3s");
    await fleet.text("n1", "add", "nats", `server=${host}`, "user=ann", "password=sesame");
    await fleet.untilExactly("n1", "web", 1);
    for (const machine of ["n1", "n2"]) await fleet.text("n1", "node", "uncordon", machine);
    for (const name of ["web", "muster/notify", "muster/nats"])
      expect((await fleet.inspect("n1", name)).replicas.map(({ nodeName }) => nodeName)).toEqual(["n3"]);
    await untilHas(hooks, "Muster is monitoring");
    await untilHas(stream, "muster.deployment.default.web.running");
    // Without this record, the successor would send the greeting again.
    await waitFor("notify has stored that its greeting was delivered", async () => {
      const { out, errors } = await fleet.on("n1", "store", "get", "muster/notify", "told.1");
      return out.includes('"letters":[]') || notYet(out + errors);
    });

    await fleet.lab("kill", "n3");
    await untilHas(hooks, "n3 died");
    await untilHas(stream, "muster.machine.n3.dead");
    await fleet.lab("start", "n3");
    await untilHas(hooks, "n3 is back");
    const told = await untilHas(stream, "muster.machine.n3.back");

    const [, death, ...rest] = await hooks();
    expect(death).toMatch(/^n3 died\n.*default\/web.*1 replica moved to n[12]/s);
    expect(death).toContain("muster/notify");
    expect(rest).toEqual(["n3 is back"]);
    expect(new Set(told).size).toBe(told.length);
    expect(told.filter((line) => line.startsWith("muster.machine.n3.dead"))).toHaveLength(1);
    for (const name of ["muster/notify", "muster/nats"])
      expect(await fleet.text("n1", "logs", name)).not.toContain("sesame");
  });
});
