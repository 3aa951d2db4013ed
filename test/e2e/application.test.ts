/** Tests of a multi-service Compose application while one machine after another is lost. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { applicationPrograms, pushApplicationImages } from "./application-images.ts";
import { missingTools, run, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = [...missingTools(), ...applicationPrograms.filter((program) => Bun.which(program) === null)];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

/** A typical single-machine Compose file, with no placement settings. */
const composeFile = `
services:
  web:
    image: example/shop:1
    ports: ["8000:80"]
    init: true
    environment: {QUEUE: queue}
    depends_on: {queue: {condition: service_healthy}}
  worker:
    image: example/shop:1
    command: work
    environment: {QUEUE: queue}
    depends_on: {queue: {condition: service_healthy}}
  queue:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always --protected-mode no
    volumes: [orders:/data]
    healthcheck: {test: [CMD, redis-cli, ping], interval: 1s}
volumes: {orders: }
`;

describe.skipIf(missing.length > 0)("an application", () => {
  let fleet: Fleet;
  let path = "";
  beforeAll(async () => {
    fleet = await Fleet.up("app", 3);
    await pushApplicationImages(fleet);
    path = join(fleet.directory, "shop/compose.yaml");
    await Bun.write(path, composeFile);
  });
  afterAll(async () => fleet?.down());

  /** Requests a page through a machine's published port. The result may be a curl error. */
  const ask = (machine: string, page: string, ...flags: readonly string[]): Promise<Ran> => {
    const url = `http://10.99.0.${machine.slice(1)}:8000/${page}`;
    return run([
      ...["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`],
      ...["curl", "--silent", "--show-error", "--max-time", "2", ...flags, url],
    ]);
  };
  const services = async (machine: string): Promise<ReadonlyMap<string, DeploymentView>> => {
    const views = await fleet.json<readonly DeploymentView[]>(machine, "ps", "-n", "shop");
    return new Map(views.map((view) => [view.name, view]));
  };
  const holderOf = async (machine: string, service: string): Promise<string> =>
    defined((await services(machine)).get(service)?.replicas[0]?.nodeName, service);
  /** Sends an order through the web server, queue and worker, and waits for its delivery. */
  const deliver = async (machine: string, order: string): Promise<void> => {
    await waitFor(`${order} is accepted`, async () => {
      const { out, errors } = await ask(machine, "cgi-bin/orders", "--data", order);
      return /^\d+$/m.test(out) || notYet(out + errors);
    });
    await untilDelivered(machine, order);
  };
  /** Returns all delivered orders, the newest first. */
  const untilDelivered = (machine: string, order: string): Promise<readonly string[]> =>
    waitFor(`${order} is delivered`, async () => {
      const { out, errors } = await ask(machine, "cgi-bin/orders");
      const orders = out.trim().split("\n");
      return orders.includes(order) ? orders : notYet(out + errors);
    });

  test("runs from its unmodified Compose file", async () => {
    await fleet.text("n1", "apply", "-f", path, "--wait");
    await deliver("n3", "first");
  });

  test("fails over when a machine without its data is lost", async () => {
    // If the queue's machine also runs the web server, another machine is killed instead.
    const queue = await holderOf("n1", "queue");
    const web = await holderOf("n1", "web");
    const lost =
      web === queue
        ? defined(
            fleet.machines.find((one) => one !== queue),
            "another",
          )
        : web;
    const alive = defined(
      fleet.machines.find((one) => one !== lost),
      "one that lives",
    );
    const startedAt = performance.now();
    await fleet.lab("kill", lost);
    await deliver(alive, "second");
    console.log(`    an order is delivered ${Math.round(performance.now() - startedAt)} ms after the cut`);
    await fleet.lab("start", lost);
    await fleet.untilAllAlive();
  });

  test("waits for the machine that has its data, reports that, and keeps the data", async () => {
    const lost = await holderOf("n1", "queue");
    const alive = defined(
      fleet.machines.find((one) => one !== lost),
      "one that lives",
    );
    await fleet.lab("kill", lost);
    await waitFor("all but the queue run", async () => {
      const page = await ask(alive, "");
      const said = await fleet.text(alive, "ps", "-n", "shop");
      const isSo =
        page.out === "a shop\n" &&
        /web +1\/1 .* ok$/m.test(said) &&
        /worker +1\/1 .* ok$/m.test(said) &&
        said.includes(`waits for ${lost}, which has the data (volume orders); start ${lost} again`);
      return isSo || notYet(said + page.errors);
    });
    await fleet.lab("start", lost);
    await untilDelivered(alive, "first");
    await deliver(alive, "third");
    await fleet.untilAllAlive();
  });

  test("keeps its data when it is changed, deleted and applied again", async () => {
    await Bun.write(path, composeFile.replaceAll("worker:", "delivery:"));
    const changed = await fleet.text("n2", "apply", "-f", path, "--prune", "--wait");
    expect(changed).toContain("shop/worker: gone");
    expect(changed).toContain("shop/queue: unchanged");
    await deliver("n1", "fourth");
    await fleet.text("n3", "delete", "--all", "-n", "shop", "--yes", "--wait");
    expect(await services("n1")).toEqual(new Map());
    await fleet.text("n1", "apply", "-f", path, "--wait");
    await deliver("n2", "fifth");
    // `deliver` posts an order again when curl times out, so the shop may have received it twice.
    const orders = new Set((await untilDelivered("n3", "fifth")).toReversed());
    expect([...orders]).toEqual(["first", "second", "third", "fourth", "fifth"]);
  });
});
