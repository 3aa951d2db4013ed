/** Services of one Compose file share replicated volumes, in a lab with lossy disks. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Fleet } from "./fleet.ts";
import { drainOnTerm, Requests } from "./requests.ts";
import { canReplicate, continuesWithout, untilContinued, untilCurrent } from "./replicated-lab.ts";

describe.skipIf(!canReplicate("shared replicated volumes", []))("shared replicated volumes", () => {
  const holder = "volume--uploads";
  const replicated = { "x-muster-copies": 2, "x-muster-storage": "64Mi" };
  let fleet: Fleet;

  async function apply(uploads: object, logs: object = {}): Promise<void> {
    const service = {
      image: fleet.image,
      command: ["sh", "-c", "trap 'echo stopped >>/uploads/stops; exit' TERM; sleep 9999 & wait"],
      volumes: ["uploads:/uploads", ...(Object.keys(logs).length > 0 ? ["logs:/logs"] : [])],
    };
    const services = {
      web: { ...service, deploy: { replicas: 2 } },
      worker: { ...service, depends_on: ["web"] },
    };
    const file = JSON.stringify({ name: "default", services, volumes: { uploads, logs } });
    expect(await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m")).toMatchObject({
      code: 0,
    });
  }

  const exec = (name: string, script: string, machine = "n1"): Promise<string> =>
    waitFor(`${name} runs ${script}`, async () => {
      const ran = await fleet.on(machine, "exec", name, "--", "sh", "-ec", script);
      return ran.code === 0 ? ran.out.trim() : notYet(ran.errors);
    });

  beforeAll(async () => void (fleet = await Fleet.up("rshr", 3, { flags: ["--lossy-disks"] })));
  afterAll(async () => fleet?.down());

  test("a plain volume becomes replicated with its files, after its users have stopped gracefully", async () => {
    await apply({});
    await exec("web", "echo first >/uploads/first");
    await apply(replicated);
    await untilCurrent(fleet, holder);
    expect(await exec("worker", "cat /uploads/first; head -3 /uploads/stops")).toBe(
      "first\nstopped\nstopped\nstopped",
    );
  });

  test("the users find a synced file after a power loss", async () => {
    await untilContinued(
      fleet,
      async ({ primary, secondary }) => {
        await exec("web", "echo second >/uploads/second; sync /uploads/second /uploads");
        await fleet.lab("kill", primary);
        const hasContinued = await continuesWithout(fleet, primary, holder);
        if (hasContinued) expect(await exec("worker", "cat /uploads/second", secondary)).toBe("second");
        await fleet.lab("start", primary);
        return hasContinued;
      },
      holder,
    );
  });

  test("a stopped volume is restored, and starts with the restored files", async () => {
    await fleet.text("n1", "volume", "snapshot", "volume:uploads", "--name=two");
    await exec("web", "echo third >/uploads/third");
    for (const name of ["worker", "web", "volume:uploads"]) await fleet.text("n1", "stop", name);
    await fleet.text("n1", "volume", "restore", "volume:uploads@two");
    expect(fleet.containers("web")).toEqual([]);
    await apply(replicated);
    await untilCurrent(fleet, holder);
    expect(await exec("worker", "cat /uploads/second /uploads/third || true")).toBe("second");
  });

  test.skipIf(!isLong)("a drain moves two volumes and their users to the same machines", async () => {
    await apply(replicated, replicated);
    const { primary } = await untilCurrent(fleet, holder);
    await fleet.text("n1", "node", "drain", primary, "--timeout=5m");
    expect(await untilCurrent(fleet, "volume--logs")).toEqual(await untilCurrent(fleet, holder));
    expect(await exec("worker", "cat /uploads/first")).toBe("first");
    expect(fleet.containers("worker").map(({ machine }) => machine)).not.toContain(primary);
  });

  test("without the key, the volume is plain again and has all files", async () => {
    await apply({});
    expect(await exec("worker", "cat /uploads/first /uploads/second")).toBe("first\nsecond");
    expect(await exec("worker", "grep ' /uploads ' /proc/self/mountinfo")).toContain("/volumes/");
  });

  test("a restore brings back a deleted file, and a clone of the replaced data has the later one", async () => {
    const volume = (...args: readonly string[]) => fleet.text("n1", "volume", ...args);
    await volume("snapshot", "web", "--name=good", "--within=1m");
    await exec("web", "rm /uploads/first; echo third >/uploads/third");
    const { replaced }: { replaced: string } = JSON.parse(await volume("restore", "web@good", "--json"));
    expect(await exec("worker", "cat /uploads/first /uploads/third || true")).toBe("first");
    await volume("clone", replaced, "copy");
    await fleet.text("n1", "run", "--name=copy", "-v", "uploads:/uploads", "--wait", fleet.image);
    expect(await exec("copy", "cat /uploads/first /uploads/third || true")).toBe("third");
  });

  test.each([
    ["plain", 8001, {}],
    ["replicated", 8002, replicated],
  ])(
    "with a %s multi-writer volume, a release loses no request, and no database runs twice",
    async (name, port, keys) => {
      const release = async (version: number): Promise<void> => {
        const service = (script: string, ...volumes: readonly string[]) => ({
          ...{ image: fleet.image, command: ["sh", "-c", script], environment: { VERSION: version } },
          ...{ volumes, healthcheck: { test: "test -e /tmp/index.html", interval: "1s" } },
          deploy: { update_config: { order: script === store ? "start-first" : undefined } },
        });
        const idle = "touch /tmp/index.html; sleep 9999 & wait";
        const store = `trap 'echo stop >>/data/log; exit' TERM; echo start >>/data/log; ${idle}`;
        const serve = `${drainOnTerm}; httpd -p 80 -h /tmp; sleep 2; echo ${version} >/tmp/index.html; ${idle}`;
        const other = `trap exit TERM; ${idle}`;
        const services = {
          web: { ...service(serve, "files:/files"), ports: [`0.0.0.0:${port}:80`] },
          worker: service(other, "files:/files"),
          db: service(store, "data:/data", "files:/files"),
          backup: service(other, "data:/data"),
        };
        const volumes = { files: { ...keys, "x-muster-multi-writer": true }, data: keys };
        const file = JSON.stringify({ name, services, volumes });
        const applied = await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m");
        expect(applied).toMatchObject({ code: 0 });
      };
      await release(1);
      const urls = (await fleet.status()).map(({ address }) => `http://${address}:${port}/`);
      for (const url of urls)
        await waitFor(`${url} responds`, async () => {
          const { code, errors } = await fleet.on("n1", "exec", `${name}/worker`, "--", "wget", "-qO-", url);
          return code === 0 || notYet(errors);
        });
      const requests = new Requests(fleet, urls);
      await release(2).finally(() => requests.end());
      expect((await requests.end()).failures).toEqual([]);
      expect(await exec(`${name}/web`, "cat /tmp/index.html")).toBe("2");
      expect(await exec(`${name}/backup`, "cat /data/log")).toBe("start\nstop\nstart");
      await fleet.text("n1", "delete", "--all", "-n", name, "--yes");
    },
  );
});
