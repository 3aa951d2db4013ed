/**
 * Machines that join with cloud-init user data. The "cloud" is a directory with one file of user data per
 * machine, and the test plays cloud-init on an empty lab machine. Of the real cloud-init, only `schema` may
 * run, because its other commands contact metadata services.
 *
 * The fleet scales up and down through a hook. The long run also kills the add-on, and has it remove its own
 * machine.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { defined } from "../../src/model/assert.ts";
import { canRun, containerPrograms } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { drainOnTerm } from "./requests.ts";

const cloudInit = join(import.meta.dir, "../../.tools/cloud-init/usr");
const hook = `cd /cloud
case $1 in
  create) cat > .last
    if [ -e .fail ]; then base64 .last; grep muster2 .last; echo out of servers >&2; exit 3; fi
    while [ -e .slow ]; do touch .waiting; sleep 0.1; done
    cp .last .new; mv .new "$2" ;;
  delete) rm -f "$2" ;;
  list) ls | unix2dos ;;
esac`;

interface UserData {
  readonly write_files: readonly { path: string; permissions: string; content: string }[];
  readonly runcmd: readonly string[][];
}

describe.skipIf(!canRun("machines on demand", [...containerPrograms, `${cloudInit}/bin/cloud-init`]))(
  "new machines",
  () => {
    let fleet: Fleet;
    const cloud = (name = ""): string => join(fleet.directory, "cloud", name);
    const servers = (): string[] => readdirSync(cloud()).filter((name) => !name.startsWith("."));
    const muster = (words: string, ...more: string[]): Promise<string> =>
      fleet.text("n1", ...words.split(" "), ...more);
    const inSwitch = (): string[] => ["nsenter", `--net=/run/netns/muster-${fleet.name}-sw`];
    const addOnLog = (): Promise<string> => muster("logs muster/machines");

    beforeAll(async () => {
      fleet = await Fleet.up("demand", 3, { empty: ["n2", "n3"] });
      mkdirSync(cloud());
    });
    afterAll(() => fleet?.down());

    async function checkSchema(userData: string): Promise<void> {
      const file = join(fleet.directory, "user-data");
      writeFileSync(file, userData);
      const env = { PYTHONPATH: `${cloudInit}/lib/python3/dist-packages`, PYTHONDONTWRITEBYTECODE: "1" };
      const check = ["unshare", "--net", `${cloudInit}/bin/cloud-init`, "schema", "--config-file", file];
      expect(await mustRun(check, env)).toContain("Valid");
    }

    /** Writes the files and runs the commands. The lab's machines already have the packages. */
    async function boot(machine: string, userData: string): Promise<void> {
      const config: UserData = parse(userData, { version: "1.1" });
      const file = join(fleet.directory, "content");
      for (const { path, permissions, content } of config.write_files) {
        writeFileSync(file, content);
        await fleet.lab("exec", machine, "--", "install", "-D", "-m", permissions, file, path);
        expect(config.runcmd.join()).not.toContain(content.trim());
      }
      for (const command of config.runcmd)
        await fleet.lab("exec", machine, "--", "env", "-i", `PATH=${process.env["PATH"]}`, ...command);
    }

    test("a failing hook shows its output without the invite, which is revoked", async () => {
      const { cpuMillis } = defined((await fleet.nodes("n1"))[0], "n1").capacity;
      writeFileSync(cloud(".fail"), "");
      await Promise.all([
        muster(
          `run -n muster --name cloud --replicas 0 --cpu 1 -v ${cloud()}:/cloud ${fleet.image} sh -ec`,
          hook,
          "hook",
        ),
        muster(`run --name filler --cpu ${cpuMillis}m --wait ${fleet.image}`),
      ]);
      await muster(
        "add machines hook=cloud max=3 cpu=1 memory=1Gi labels=disk=ssd up-after=1s down-after=1s",
      );
      await Promise.all([
        muster(
          `run --name web --cpu 500m --init -p 8080:80 ${fleet.image} sh -c`,
          `${drainOnTerm}; httpd -f -h /etc & wait`,
        ),
        muster(`run --name picky --constraint gpu ${fleet.image}`),
      ]);
      const status = await waitFor("the add-on reports the failure", async () => {
        const view = JSON.stringify(await fleet.inspect("n1", "muster/machines"));
        return view.includes("out of servers") ? view : notYet(view);
      });
      const userData = await waitFor(
        "the user data is complete",
        () => /muster2\.(\S+)\.(\S+)\n/.exec(readFileSync(cloud(".last"), "utf8")) ?? undefined,
      );
      const { id }: { id: string } = JSON.parse(Buffer.from(userData[1] ?? "", "base64url").toString());
      await waitFor("the invite is revoked", async () =>
        (await fleet.client("n1").invites()).invites.every((one) => one.id !== id),
      );
      writeFileSync(cloud(".slow"), "");
      rmSync(cloud(".fail"));
      const agentLog = readFileSync(defined((await fleet.status())[0], "n1").log, "utf8");
      const shown = [
        status,
        agentLog,
        await addOnLog(),
        JSON.stringify(await fleet.client("n1").deployments("muster")),
      ];
      expect(shown.join()).not.toMatch(/muster2\.\w|I2Nsb3VkLWNvbmZpZw/);
    });

    test("a pending replica gets exactly one machine", async () => {
      await waitFor("create runs", () => existsSync(cloud(".waiting")));
      // A killed holder keeps the lock until its lease expires, which is too slow for the normal run.
      if (isLong)
        for (const pid of defined(fleet.containers("machines")[0], "the add-on").pids)
          process.kill(pid, "SIGKILL");
      rmSync(cloud(".slow"));
      const name = await waitFor("the cloud has a machine", () => servers()[0]);
      await fleet.lab("exec", "n2", "--", "ln", "-s", binaryPath, "/usr/local/bin/muster");
      const userData = readFileSync(cloud(name), "utf8");
      await Promise.all([checkSchema(userData), boot("n2", userData)]);
      await fleet.untilExactly("n1", "web", 1);
      expect((await fleet.nodes("n1")).find((one) => one.name === name)).toMatchObject({
        labels: { disk: "ssd", "muster.machines": "machines" },
        capacity: { cpuMillis: 1_000, memoryBytes: 2 ** 30 },
      });
      await waitFor("the add-on sees the machine", async () =>
        (await muster("store get muster/machines machines.1")).includes('"phase":"running"'),
      );
      expect(servers()).toEqual([name]);
    });

    test("an unneeded machine is drained, loses its keys and is deleted, without a failed request", async () => {
      if (isLong) {
        // The add-on then has to remove the machine on which it runs.
        const { spec } = await fleet.inspect("n1", "muster/machines");
        await fleet.client("n1").declare({ ...spec, place: { on: ["disk=ssd"] } }, { createOnly: false });
        await waitFor(
          "the add-on runs on n2",
          () =>
            fleet
              .containers("machines")
              .map(({ machine }) => machine)
              .join() === "n2",
        );
        await fleet.client("n1").declare({ ...spec, place: { prefer: ["disk=ssd"] } }, { createOnly: false });
      }
      const url = `http://${(await fleet.status())[0]?.address}:8080/passwd`;
      const request = () => run([...inSwitch(), "curl", "-fsS", "--noproxy", "*", url]);
      await waitFor("web responds", async () => (await request()).code === 0);
      const keys = join(fleet.dataDirectory("n2"), "identity");
      expect(existsSync(keys)).toBe(true);
      await muster("delete filler --yes");
      await waitFor("the machine is deleted", async () => {
        for (let count = 0; count < 5; count++) expect(await request()).toMatchObject({ code: 0 });
        return servers().length === 0;
      });
      await waitFor("the keys are removed", () => !existsSync(keys));
      expect(fleet.containers("web").map(({ machine }) => machine)).toEqual(["n1"]);
      expect((await fleet.nodes("n1")).map(({ status }) => status)).toEqual(["left", "alive"]);
      await muster("stop muster/machines");
    });

    test("user data with --url makes an empty machine join, but only with the right checksum", async () => {
      symlinkSync(binaryPath, cloud("muster"));
      writeFileSync(cloud("damaged"), "not the executable");
      const server = Bun.spawn([...inSwitch(), "busybox", "httpd", "-f", "-p", "8000", "-h", cloud()]);
      try {
        const sum = new Bun.CryptoHasher("sha256").update(readFileSync(binaryPath)).digest("hex");
        const userData = await muster(
          `invite --cloud-init --url http://10.99.255.254:8000/muster --sha256 ${sum} -- --zone b`,
        );
        expect(Object.keys(parse(userData))).toEqual(["package_update", "write_files", "runcmd"]);
        expect(await boot("n3", userData.replace(":8000/muster", ":8000/damaged")).catch(String)).toContain(
          "FAILED",
        );
        await fleet.lab("exec", "n3", "--", "test", "!", "-e", "/usr/local/bin/muster");
        await Promise.all([checkSchema(userData), boot("n3", userData)]);
        await waitFor("n3 is alive", async () =>
          (await fleet.nodes("n1")).some(({ zone, status }) => zone === "b" && status === "alive"),
        );
      } finally {
        server.kill();
        await server.exited;
      }
    });
  },
);
