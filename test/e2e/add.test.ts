/**
 * Tests of an add-on in the image that its machine builds: the requests from Orion's README, and an agent
 * upgrade while it runs.
 */
import { afterAll, expect, test } from "bun:test";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import type { Task } from "../../src/addons/tasks/task.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Fleet, registryHost } from "./fleet.ts";

let fleet: Fleet | undefined;
afterAll(async () => fleet?.down());

test.skipIf(!canRun("add-ons in a lab", ["curl", "skopeo"]))(
  "the tasks add-on can be installed, responds like Orion, follows its agent's build, and can be removed",
  async () => {
    const lab = (fleet = await Fleet.up("add", 2));
    await lab.inSwitch(
      ...["skopeo", "copy", "--quiet", "--src-tls-verify=false", "--dest-tls-verify=false"],
      ...[`docker://${registryHost}/idle:1`, `docker://${registryHost}/library/nginx:latest`],
    );
    const curl = (machine: string, ...words: readonly string[]): Promise<string> =>
      lab.lab("exec", machine, "--", "curl", "-sS", "--noproxy", "*", "--max-time", "20", ...words);
    const token = ["-H", "Authorization: Bearer sesame"];
    const raft = async (): Promise<{ tasks: Task[] | null }> =>
      JSON.parse(await curl("n2", "localhost:8000/raft", ...token));

    // Earlier releases installed the add-on without a token.
    const manifest = await lab.text("n1", "add", "tasks", "token=none", "--manifest");
    const { files: _, ...open } = v.parse(v.looseObject({}), Bun.YAML.parse(manifest));
    await lab.withInput("n1", JSON.stringify(open), "apply", "-f", "-");
    await waitFor("ps says how to set the token", async () => {
      const said = await lab.text("n1", "ps", "-n", "tasks");
      return said.includes("muster add tasks -n tasks --name tasks token=@FILE") || notYet(said);
    });
    const refusal = await waitFor("the port is open", () =>
      curl("n2", "localhost:8000/raft").catch(() => undefined),
    );
    expect(refusal).toBe("expected Authorization: Bearer TOKEN\n");

    const added = await lab.withInput("n1", "sesame\n", "add", "tasks", "token=-");
    expect(added.out).toBe("tasks/tasks: running, 1 replica\n");
    await waitFor("the old replica is gone", async () => lab.containers("tasks").length === 1);
    for (const machine of lab.machines) {
      const nodes = await waitFor(`the port is open on ${machine}`, () =>
        curl(machine, "--fail", "localhost:8000/nodes", ...token).catch(() => undefined),
      );
      expect(JSON.parse(nodes)).toContainEqual({
        ip: "10.99.0.2",
        name: "n2",
        role: "worker",
        status: "alive",
      });
    }
    for (const address of ["10.99.0.1", "10.99.0.2"])
      await expect(curl("switch", `${address}:8000/nodes`)).rejects.toThrow("(7)");
    const body = '{"image": "nginx", "memory": 100000000, "portBindings": {"80/tcp": "8080"}}';
    const posted = await curl("n1", "localhost:8000/tasks", ...token, "-d", body, "-w", "%{http_code}");
    expect(posted).toEndWith("\n201");
    const { ID }: Task = JSON.parse(posted.slice(0, -3));
    await waitFor("the task runs", async () => (await raft()).tasks?.[0]?.State === 2);
    const inside = () => lab.text("n1", "exec", "tasks/tasks", "--", "muster", "ps");
    expect(await inside()).toContain(`task-${ID}`);

    const replica = async () => (await lab.inspect("n1", "tasks/tasks")).replicas.find(({ ready }) => ready);
    const before = await waitFor("the replica is ready", replica);
    const sources = join(lab.directory, "muster");
    writeFileSync(
      sources,
      `#!/bin/sh\nexec ${process.execPath} ${join(import.meta.dir, "../../src/main.ts")} "$@"\n`,
    );
    chmodSync(sources, 0o755);
    await lab.lab("kill-agent", before.nodeName);
    await lab.lab("start-agent", before.nodeName, "--program", sources);
    await waitFor("the replica runs the sources, in place", async () => {
      const now = await replica().catch(() => undefined);
      const isNew = now?.containers[0]?.imageDigest !== before.containers[0]?.imageDigest;
      return (
        (now?.promise === before.promise && now.restarts === 1 && isNew) ||
        notYet(JSON.stringify(now ?? "not ready"))
      );
    });
    await lab.text(before.nodeName, "image", "prune", "--all");
    expect(await inside()).toContain(`task-${ID}`);
    await waitFor("the port routes to the restarted replica", () =>
      curl(before.nodeName, "localhost:8000/nodes", ...token).catch(() => undefined),
    );
    expect(await curl(before.nodeName, "-X", "DELETE", `localhost:8000/tasks/${ID}`, ...token)).toContain(ID);

    expect(await lab.text("n1", "remove", "tasks")).toBe("tasks/tasks: gone\n");
    expect(lab.containers("tasks")).toEqual([]);
  },
);
