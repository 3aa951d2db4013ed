/**
 * Tests of a fleet of three from a user's view: every command works on every node, and a rejected command
 * changes nothing.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { waitUntilGone } from "../../src/client/waiting/wait.ts";
import { killProcess } from "../../src/lab/processes.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentView, NodeView } from "../../src/model/views.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run } from "./binary.ts";
import { Fleet, labTransport, registryHost, retried } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const scheme = labTransport === "websocket" ? "ws://" : "";

interface Written {
  readonly name: string;
  readonly desired: number;
  readonly changed: boolean;
  readonly notes: readonly string[];
}

describe.skipIf(missing.length > 0)("fleet", () => {
  let fleet: Fleet;
  let formedAfterMs = 0;

  beforeAll(async () => {
    const startedAt = performance.now();
    fleet = await Fleet.up("fleet", 3);
    formedAfterMs = performance.now() - startedAt;
  });
  afterAll(async () => fleet?.down());

  /** Returns a snapshot of everything that could change: deployments, promises and running containers. */
  async function everything(): Promise<string> {
    const names = (await fleet.json<readonly DeploymentView[]>("n1", "ps", "-A")).map((view) => [
      view.name,
      view.desired,
      view.templateHash,
    ]);
    const { promises } = await waitFor("all machines list their promises", async () => {
      const listed = await fleet.client("n1").promises("fleet");
      return listed.unreachable.length === 0 ? listed : notYet(listed.unreachable.join());
    });
    return JSON.stringify([
      names.toSorted(),
      promises.map((one) => `${one.promise} ${one.nodeName}`).toSorted(),
    ]);
  }

  test("forms, and every node lists all nodes with their capacity", async () => {
    console.log(`    registry, image and a fleet of three: ${Math.round(formedAfterMs)} ms`);
    for (const machine of fleet.machines) {
      await fleet.untilListed(machine, ["n1", "n2", "n3"]);
      for (const node of await fleet.nodes(machine)) {
        expect(node.self).toBe(node.name === machine);
        expect(node.capacity.cpuMillis).toBeGreaterThan(0);
        expect(node.capacity.memoryBytes).toBeGreaterThan(2 ** 20);
        expect(node.addresses[0]).toMatch(new RegExp(String.raw`^${scheme}10\.99\.0\.\d:7440$`));
      }
    }
  });

  test("a deployment is run on one node and used from all", async () => {
    const [written] = await fleet.json<readonly Written[]>(
      ...(["n1", "run", fleet.image, "--name", "web", "-r", "3", "-e", "GREETING=hello", "--wait"] as const),
    );
    expect(written).toMatchObject({ name: "web", desired: 3, changed: true });
    await fleet.untilExactly("n2", "web", 3);
    for (const machine of fleet.machines) {
      const view = await fleet.inspect(machine, "web");
      expect(view.running).toBe(3);
      expect(new Set(view.replicas.map((replica) => replica.nodeName)).size).toBe(3);
      await waitFor(`${machine} lists web as ok`, async () => {
        const listed = await fleet.text(machine, "ps");
        return /default +web +3\/3 .* ok$/m.test(listed) || notYet(listed);
      });
      await waitFor(`${machine} shows the first line of each replica`, async () => {
        const logs = await fleet.text(machine, "logs", "web");
        return [0, 1, 2].every((replica) => logs.includes(`here is web-${replica}`)) || notYet(logs);
      });
      for (const replica of [0, 1, 2]) {
        const result = await fleet.on(
          machine,
          "exec",
          `web/${replica}`,
          "--",
          "sh",
          "-c",
          "hostname; echo $GREETING; exit 3",
        );
        expect(result).toMatchObject({ code: 3, out: `web-${replica}\nhello\n` });
      }
      await waitFor(`${machine} shows three voters that tolerate one loss`, async () => {
        const cohort = await fleet.cohort(machine, "web");
        const voters = cohort.members.filter((member) => member.roles.includes("voter"));
        return (cohort.tolerates === 1 && voters.length === 3) || notYet(JSON.stringify(cohort));
      });
    }
    const piped = await fleet.withInput("n3", "through all of it\n", "exec", "-i", "web/0", "--", "cat");
    expect(piped).toMatchObject({ code: 0, out: "through all of it\n" });
  });

  test("is scaled and deleted from any node", async () => {
    await fleet.text("n2", "scale", "web", "5", "--wait");
    await fleet.untilExactly("n3", "web", 5);
    await fleet.text("n3", "scale", "web", "2", "--wait");
    await fleet.untilExactly("n1", "web", 2);
    const events = (await fleet.text("n1", "events", "web", "--json"))
      .trim()
      .split("\n")
      .map((line): HistoryEvent => JSON.parse(line));
    expect(events[0]?.kind).toBe("declared");
    expect(events.filter((event) => event.kind === "scaled").length).toBe(2);
    await fleet.text("n3", "delete", "web", "--wait");
    expect(fleet.containers("web")).toEqual([]);
    for (const machine of fleet.machines) {
      expect(await fleet.json<readonly unknown[]>(machine, "ps")).toEqual([]);
      // Members of its cohort may still report it as deleted for a while.
      const result = await fleet.on(machine, "inspect", "web", "--json");
      if (result.code === 0)
        expect(JSON.parse(result.out)).toMatchObject({ status: "deleted", replicas: [] });
      else expect(JSON.parse(result.errors).problem.code).toBe("not-found");
    }
  });

  test("an update replaces every replica, and applying it again changes nothing", async () => {
    const manifest = (marker: string) =>
      `name: app\nimage: ${fleet.image}\nreplicas: 3\nenv: {MARKER: ${marker}}\n`;
    const write = async (marker: string): Promise<void> => {
      await Bun.write(join(fleet.directory, "app.yaml"), manifest(marker));
      await fleet.text("n2", "apply", "-f", join(fleet.directory, "app.yaml"), "--wait");
    };
    await write("one");
    await write("two");
    await fleet.untilExactly("n1", "app", 3);
    const { replicas } = await fleet.inspect("n1", "app");
    for (const { replica } of replicas)
      expect(await fleet.text("n3", "exec", `app/${replica}`, "--", "sh", "-c", "echo $MARKER")).toBe(
        "two\n",
      );
    const [same] = await fleet.json<readonly Written[]>(
      "n1",
      "apply",
      "-f",
      join(fleet.directory, "app.yaml"),
    );
    expect(same).toMatchObject({ changed: false });
    await fleet.text("n1", "delete", "app", "--wait");
  });

  test("a failing version is rolled back, and apply --wait reports why", async () => {
    const file = join(fleet.directory, "site.yaml");
    const write = async (command: string) => {
      await Bun.write(file, `name: site\nimage: ${fleet.image}\nreplicas: 3\n${command}`);
      return fleet.on("n2", "apply", "-f", file, "--wait");
    };
    expect((await write("")).code).toBe(0);
    const failed = await write("command: [sh, -c, echo no database; exit 3]\n");
    expect([failed.code, failed.errors]).toEqual([
      1,
      expect.stringMatching(
        /version 2 failed and was rolled back: default\/site\/\d .*(exited with|most recently with code) 3/,
      ),
    ]);
    await fleet.untilExactly("n1", "site", 3);
    expect(await fleet.text("n3", "rollout", "history", "site")).toMatch(/^2 +.* failed: /m);
    await fleet.text("n1", "delete", "site", "--wait");
  });

  test("rejects invalid and expired invites", async () => {
    const join1 = async (invite: string) =>
      run([
        ...[binaryPath, "lab", "exec", "--dir", join(fleet.directory, "lab"), "n1", "--"],
        ...[
          "timeout",
          "120",
          binaryPath,
          "up",
          "--data-dir",
          join(fleet.directory, "stranger"),
          "--name",
          "stranger",
        ],
        ...[
          "--socket",
          join(fleet.directory, "stranger.sock"),
          "--listen",
          "10.99.0.1:7999",
          "--join",
          `${scheme}10.99.0.2:7440`,
          "--invite",
          invite,
        ],
      ]);
    const nonsense = await join1("nonsense");
    expect(nonsense.code).not.toBe(0);
    expect(nonsense.code).not.toBe(124);
    expect(nonsense.errors).toMatch(/invite/i);

    const { token, expiresAtMs } = await fleet.json<{ token: string; expiresAtMs: number }>(
      "n3",
      "invite",
      "--ttl",
      "1s",
    );
    await waitFor("the invite has expired", () => Date.now() > expiresAtMs);
    const expired = await join1(token);
    expect(expired.code).not.toBe(0);
    expect(expired.code).not.toBe(124);
    expect(expired.errors).toMatch(/invite expired at .*create a new one/);
    for (const machine of fleet.machines) expect((await fleet.nodes(machine)).length).toBe(3);
  });

  test("a repeated delete is accepted and completes", async () => {
    const deaf = "trap '' TERM; while :; do sleep 1; done";
    // The deletion lasts until the test kills the replica.
    const words = ["run", fleet.image, "--name", "slow", "--stop-timeout", "10m", "--wait"];
    await fleet.text("n1", ...words, "--", "sh", "-c", deaf);
    await fleet.text("n1", "delete", "slow");
    // These are the two steps of `delete --wait`. The replica exits between them.
    const [client, key] = [fleet.client("n2"), { namespace: "default", name: "slow" }];
    const again = await waitFor("n2 accepts the deletion too", () => client.delete(key).catch(retried));
    for (const pid of fleet.containers("slow").flatMap(({ pids }) => pids)) killProcess(pid);
    await waitUntilGone(client, key, again, { timeoutMs: deadlineMs, signal: new AbortController().signal });
    expect((await fleet.on("n3", "delete", "slow")).errors).toContain("there is no deployment default/slow");
  });

  describe("rejects without changing anything", () => {
    let before = "";
    beforeAll(async () => {
      await fleet.text("n1", "run", fleet.image, "--name", "held", "-p", "8080:80", "--wait");
      before = await everything();
    });
    afterAll(async () => {
      await fleet.text("n1", "delete", "held", "--wait");
    });

    test("an invalid manifest, with the error's position", async () => {
      const path = join(fleet.directory, "bad.yaml");
      await Bun.write(path, `name: bad\nimage: ${fleet.image}\nreplicas: many\n`);
      const result = await fleet.on("n1", "apply", "-f", path);
      expect(result.code).toBe(1);
      expect(result.errors).toContain(`${path}:3:11`);
      expect(await everything()).toBe(before);
    });

    test("a name that is in use", async () => {
      const result = await fleet.on("n2", "run", fleet.image, "--name", "held", "--json");
      expect(result.code).toBe(1);
      expect(JSON.parse(result.errors).problem.code).toBe("already-exists");
      expect(await everything()).toBe(before);
    });

    test("a command for an unknown deployment", async () => {
      for (const words of [
        ["scale", "ghost", "2"],
        ["delete", "ghost"],
        ["logs", "ghost"],
        ["events", "ghost"],
      ]) {
        const result = await fleet.on("n3", ...words, "--json");
        expect(result.code).toBe(1);
        expect(JSON.parse(result.errors).problem.code).toBe("not-found");
      }
      expect(await everything()).toBe(before);
    });
  });

  test("reports missing capacity and port conflicts, and proceeds once capacity is free", async () => {
    await fleet.text("n1", "run", fleet.image, "--name", "door", "-r", "3", "-p", "8081:80", "--wait");
    const before = await everything();
    // The error counts only the machines that responded in time.
    await waitFor("all three machines refuse", async () => {
      const big = await fleet.on("n1", "run", fleet.image, "--name", "big", "-r", "2", "--memory", "900Ti");
      expect(big).toMatchObject({ code: 1 });
      return /not enough memory on 3 nodes/.test(big.errors) || notYet(big.errors);
    });
    const late = await fleet.on("n2", "run", fleet.image, "--name", "late", "-p", "8081:80");
    expect(late).toMatchObject({ code: 1 });
    expect(late.errors).toMatch(/port 8081\/tcp is taken by default\/door/);
    expect(await everything()).toBe(before);

    // Replicas of one deployment share its port.
    await fleet.text("n3", "scale", "door", "4", "--wait");
    await fleet.text("n2", "delete", "door", "--wait");

    // An accepted replica that cannot be scheduled yet stays pending.
    const [node] = await fleet.json<readonly NodeView[]>("n1", "nodes");
    const most = `${Math.floor((defined(node, "a node").capacity.memoryBytes * 0.6) / 2 ** 20)}Mi`;
    await fleet.text("n1", "run", fleet.image, "--name", "large", "-r", "3", "--memory", most, "--wait");
    await fleet.text("n3", "scale", "large", "4");
    await waitFor("the deployment reports the reason", async () => {
      const { unplaced } = await fleet.inspect("n2", "large");
      return unplaced.some((reason) => /not enough memory/.test(reason)) || notYet(unplaced.join());
    });
    await fleet.text("n2", "delete", "large", "--wait");
    await fleet.text("n1", "run", fleet.image, "--name", "late", "-p", "8081:80", "--wait");
    await fleet.text("n2", "delete", "late", "--wait");
  });

  test("publishes more replicas than there are machines, on ports that the nodes choose", async () => {
    await fleet.text("n1", "run", fleet.image, "--name", "many", "-p", "auto:80", "-r", "4", "--wait");
    const { replicas } = await fleet.inspect("n2", "many");
    const places = replicas.map(({ node, chosenPorts = [] }) => `${node} ${chosenPorts[0]?.published}`);
    expect(new Set(places).size).toBe(4);
    expect(places.filter((place) => / \d+$/.test(place))).toHaveLength(4);
    await fleet.text("n2", "delete", "many", "--wait");
  });

  test("rejects a corrupt blob from a registry", async () => {
    const layout = join(fleet.directory, "lie");
    await mkdir(join(fleet.directory, "lie-files"));
    await writeFile(join(fleet.directory, "lie-files/file"), "what the manifest means");
    await mustRun(["umoci", "init", "--layout", layout]);
    await mustRun(["umoci", "new", "--image", `${layout}:1`]);
    await mustRun(["umoci", "insert", "--image", `${layout}:1`, join(fleet.directory, "lie-files"), "/"]);
    await mustRun(["umoci", "config", "--image", `${layout}:1`, "--config.cmd", "/file"]);
    await fleet.push(layout, "1", "lie");
    const manifest = JSON.parse(
      await fleet.inSwitch(
        "curl",
        "-sS",
        "-H",
        "Accept: application/vnd.oci.image.manifest.v1+json",
        `http://${registryHost}/v2/lie/manifests/1`,
      ),
    );
    const [, hex = ""] = manifest.layers[0].digest.split(":");
    const blob = join(fleet.registryStorage, "docker/registry/v2/blobs/sha256", hex.slice(0, 2), hex, "data");
    const bytes = await Bun.file(blob).bytes();
    bytes[bytes.length - 1] = (bytes.at(-1) ?? 0) ^ 1;
    await Bun.write(blob, bytes);
    await refusesToRun("lie", `${registryHost}/lie:1`, /digest|sha256/i);
  });

  test("does not let an image write outside its root", async () => {
    const outside = join(fleet.directory, "escaped");
    const layout = join(fleet.directory, "escape");
    const source = join(fleet.directory, "escape-files");
    await mkdir(source);
    await writeFile(join(source, "escaped"), "I am out");
    const up = "../".repeat(12) + fleet.directory.slice(1);
    await mustRun([
      "tar",
      "-P",
      "-C",
      source,
      "--transform",
      `s,^,${up}/,`,
      "-cf",
      join(source, "layer.tar"),
      "escaped",
    ]);
    await mustRun(["umoci", "init", "--layout", layout]);
    await mustRun(["umoci", "new", "--image", `${layout}:1`]);
    await mustRun(["umoci", "raw", "add-layer", "--image", `${layout}:1`, join(source, "layer.tar")]);
    await mustRun(["umoci", "config", "--image", `${layout}:1`, "--config.cmd", "/bin/true"]);
    const reference = await fleet.push(layout, "1", "escape");
    await refusesToRun("escape", reference, /outside|escape|\.\./i);
    expect(readdirSync(fleet.directory)).not.toContain("escaped");
    expect(await Bun.file(outside).exists()).toBe(false);
  });

  /** Asserts that each replica reports why the image is unusable, and that the deployment can be deleted. */
  async function refusesToRun(name: string, image: string, why: RegExp): Promise<void> {
    await fleet.text("n1", "run", image, "--name", name, "-r", "2");
    await waitFor(`${name} reports the reason`, async () => {
      const { replicas } = await fleet.inspect("n2", name);
      const result = replicas.map((replica) => replica.message ?? "");
      return (
        (result.length > 0 && result.every((message) => why.test(message))) || notYet(result.join(" | "))
      );
    });
    expect(fleet.containers(name)).toEqual([]);
    await fleet.text("n3", "delete", name, "--wait");
  }
});

describe.skipIf(missing.length > 0)("small fleets", () => {
  test.each([
    [1, 0, /loss/i],
    [2, 0, /two nodes/],
  ])("%d nodes report their fault tolerance", async (machines, tolerates, words) => {
    const fleet = await Fleet.up(`sml${machines}`, machines);
    try {
      const [written] = await fleet.json<readonly Written[]>(
        "n1",
        "run",
        fleet.image,
        "--name",
        "web",
        "-r",
        "2",
        "--wait",
      );
      expect(written?.notes.join()).toMatch(words);
      const cohort = await fleet.cohort("n1", "web");
      expect(cohort.tolerates).toBe(tolerates);
      await fleet.untilExactly("n1", "web", 2);
      await fleet.text("n1", "delete", "web", "--wait");
    } finally {
      await fleet.down();
    }
  });
});
