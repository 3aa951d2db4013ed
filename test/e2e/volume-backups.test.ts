/** Tests of the backup add-on with restic and an S3 server. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import type { Backup } from "../../src/addons/backup/restic/repository.ts";
import { readBackupStatus } from "../../src/client/queries/backup-status.ts";
import { inNamespace, switchAddress4 } from "../../src/lab/switch.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet, registryHost } from "./fleet.ts";
import { resticImage, s3Programs, S3Server } from "./s3-server.ts";
import { sftpPrograms, SftpServer } from "./sftp-server.ts";

const image = `${registryHost}/restic/restic:test`;
const receiver = `
  Bun.serve({ hostname: "${switchAddress4}", port: 8080, async fetch(request) {
    require("node:fs").appendFileSync(process.argv[1], (await request.text()) + "\\n");
    return new Response("ok");
  } });`;

describe.skipIf(missingTools().length > 0 || !canRun("volume backups", [...s3Programs, ...sftpPrograms]))(
  "the backup add-on",
  () => {
    let fleet: Fleet;
    let s3: S3Server;
    let webhook: Bun.Subprocess | undefined;
    const path = (name: string) => join(fleet.directory, name);
    const attempt = (words: string) => fleet.on("n1", "-n", "shop", ...words.split(" "));
    const muster = (words: string) => fleet.text("n1", "-n", "shop", ...words.split(" "));
    const inside = async (name: string, script: string) =>
      (await fleet.text("n1", "exec", `shop/${name}`, "--", "sh", "-c", script)).trim();
    const backups = async (): Promise<Backup[]> => JSON.parse(await muster("volume ls --backups --json"));
    const untilNotified = (words: string) =>
      waitFor(words, async () => {
        const text = await Bun.file(path("hooks")).text();
        return text.includes(words) || notYet(text);
      });
    const untilBackedUp = (count: number) =>
      waitFor("the backups", async () => {
        const status = await readBackupStatus(fleet.client("n1"), { namespace: "shop", name: "backup" });
        return (
          status?.data.filter(({ last, failure }) => last && !failure).length === count ||
          notYet(JSON.stringify(status))
        );
      });
    async function deploy(name: string, mounts: readonly unknown[]): Promise<void> {
      const place = { prefer: ["node=n3"], tolerate: ["database"] };
      await Bun.write(
        path("app.yaml"),
        JSON.stringify({
          name,
          image,
          entrypoint: ["sleep", "1000000"],
          stopSignal: "SIGKILL",
          mounts,
          place,
        }),
      );
      await muster(`apply -f ${path("app.yaml")} --wait`);
    }
    async function expectNoLeftovers(): Promise<void> {
      expect(await muster("ps")).not.toContain("-run-");
      expect(await muster("volume ls --snapshots")).not.toMatch(/@(upload|download)-/);
    }

    beforeAll(async () => {
      fleet = await Fleet.up("backups", 3);
      s3 = await S3Server.start(fleet);
      await pushExampleImages(fleet, {
        "restic/restic:test": { ...resticImage, programs: { ...resticImage.programs, ssh: "ssh" } },
      });
      await Bun.write(path("hooks"), "");
      await Bun.write(path("other-password"), "another password");
      webhook = Bun.spawn(
        inNamespace(`muster-${fleet.name}-sw`, [process.execPath, "-e", receiver, path("hooks")]),
      );
      await muster("node taint n3 database");
      await fleet.text(
        "n1",
        "add",
        "notify",
        `json=http://${switchAddress4}:8080`,
        "gather=1s",
        "patience=1s",
      );
      await deploy("db", ["data:/data", { volume: "exports", target: "/exports", shared: true }]);
      await inside(
        "db",
        "echo first > /data/table; echo export > /exports/file; chown 70:71 /data /data/table; chmod 2750 /data/table; chmod 700 /data",
      );
    });
    afterAll(async () => {
      webhook?.kill("SIGKILL");
      await webhook?.exited;
      await s3?.stop();
      await fleet.down();
    });

    test("data on a tainted node gets a first backup, and so does a later deployment", async () => {
      await muster(`add backup keep=2 restic-image=${image} ${s3.parameters.join(" ")}`);
      await untilBackedUp(1);
      await deploy("web", [{ volume: "uploads", target: "/uploads", shared: true }]);
      await inside("web", "echo picture > /uploads/file");
      await untilBackedUp(2);
      expect(await muster("inspect backup --json")).not.toMatch(/lab-secret-key|only for this lab/);
    });

    test("restic alone reads the files", async () => {
      await s3.restic(
        "restore",
        "latest",
        "--no-lock",
        "--host",
        "shop/db",
        "--tag",
        "complete",
        "--target",
        path("restored"),
      );
      expect(await Bun.file(path("restored/data/data/table")).text()).toBe("first\n");
      expect(await stat(path("restored/data/data/table"))).toMatchObject({ uid: 70, gid: 71 });
    });

    test("a second add-on backs up to an SFTP server, and refuses another host key", async () => {
      const enter = inNamespace(`muster-${fleet.name}-sw`, []);
      await using sftp = await SftpServer.start(path("sftp"), switchAddress4, enter);
      const add = `add backup --name sftp of=web restic-image=${image} repository=${sftp.repository} password=@${s3.passwordFile} ssh-key=@${path("sftp/key")}`;
      const { errors } = await attempt(`${add} host-key=@${path("sftp/other-key.pub")}`);
      expect(errors).toContain("host key is not the one in host-key=");
      await muster(`${add} host-key=@${path("sftp/host-key.pub")}`);
      await waitFor("the backup on the SFTP server", async () => {
        const status = await readBackupStatus(fleet.client("n1"), { namespace: "shop", name: "sftp" });
        return status?.data[0]?.last !== undefined || notYet(JSON.stringify(status));
      });
      expect(await muster("inspect sftp --json")).not.toContain("PRIVATE KEY");
      await muster("remove sftp --data");
    });

    test("a cordon and a full quota stop neither a backup nor a restore", async () => {
      const [first] = await backups();
      await muster("node cordon n3");
      await muster("namespace quota shop --replicas 3 --memory 1Gi --storage 1Mi");
      await inside("db", "echo second > /data/table; touch /data/later");
      await muster("volume backup");
      await muster(`volume restore db --backup ${first?.id}`);
      expect(await inside("db", "ls /data; cat /data/table; stat -c %u:%g:%a /data /data/table")).toBe(
        "table\nfirst\n70:71:700\n70:71:2750",
      );
      await muster("volume restore db --backup latest");
      expect(await inside("db", "cat /data/table")).toBe("second");
      await muster("node uncordon n3");
      await muster("namespace quota shop --none");
      await expectNoLeftovers();
    });

    test.if(isLong)("muster add refuses a wrong password, and keeps the right one", async () => {
      const { errors } = await attempt(`add backup password=@${path("other-password")}`);
      expect(errors).toContain("the password does not open the repository");
      await muster("volume backup db");
      expect(await backups()).toHaveLength(4);
    });

    const setPassword = (from: string, to: string) =>
      s3.restic("key", "passwd", "--password-file", from, "--new-password-file", to);
    test.if(isLong).each([
      [
        "the password does not open the repository",
        () => setPassword(s3.passwordFile, path("other-password")),
        () => setPassword(path("other-password"), s3.passwordFile),
      ],
      ["the repository is unreachable", () => s3.cut(), () => s3.heal()],
      ["may be full", () => s3.fill(), () => s3.heal()],
    ])("a failure (%s) reaches the user and notify, and costs no backup", async (message, cause, repair) => {
      const before = await backups();
      await inside("db", "head -c 1000000 /dev/urandom > /data/random");
      await cause();
      try {
        expect(await attempt("volume backup db")).toMatchObject({
          code: 1,
          errors: expect.stringContaining(message),
        });
        await untilNotified(message);
      } finally {
        await repair();
      }
      expect(await backups()).toEqual(before);
      expect(await Bun.file(path("hooks")).text()).not.toContain("-run-");
      await Bun.write(path("hooks"), "");
      await muster("volume backup db");
      await untilNotified("shop/backup is healthy again");
    });

    test.if(isLong)(
      "a controller that is killed during an upload leaves no run, snapshot or lock",
      async () => {
        await inside("db", "head -c 100000000 /dev/urandom > /data/random");
        const finished = muster("volume backup db");
        await waitFor(
          "restic's lock",
          async () => (await s3.restic("list", "locks", "--no-lock")).trim() !== "",
        );
        for (const pid of fleet.containers("backup").flatMap(({ pids }) => pids))
          process.kill(pid, "SIGKILL");
        await finished;
        expect((await fleet.inspect("n1", "shop/backup")).replicas[0]?.restarts).toBe(1);
        await expectNoLeftovers();
        await s3.restic("check", "--read-data");
      },
    );

    test("one command restores a lost machine's data, and its repetition rolls nothing back", async () => {
      await deploy("queue", ["data:/data"]);
      await deploy("worker", ["data:/data", { volume: "exports", target: "/exports", shared: true }]);
      await muster("volume backup worker");
      await muster("volume backup queue");
      await fleet.lab("kill", "n3");
      await fleet.untilDead("n1", "n3");
      await muster("volume forget queue n3 --yes");
      await waitFor("the empty replica", () => fleet.containers("queue").length === 1);
      const restore = "volume restore --all --backup latest";
      expect((await attempt(restore)).errors).toContain("add --forget-lost");
      // The queue has started empty, which fails the command after the other restores.
      expect((await attempt(`${restore} --forget-lost`)).errors).toContain(
        "shop/queue has meant different data",
      );
      expect(await inside("db", "cat /data/table /exports/file; echo third > /data/table")).toBe(
        "second\nexport",
      );
      expect(await inside("web", "cat /uploads/file")).toBe("picture");
      expect((await attempt(`${restore} --forget-lost`)).out).not.toContain("restored from");
      expect(await inside("db", "cat /data/table")).toBe("third");
      await muster("volume backup db");
    });

    test("a volume that has started empty after a loss gets a backup only by force", async () => {
      expect((await attempt("volume backup queue")).errors).toContain("lost data was abandoned");
      const ids = async () => (await backups()).flatMap(({ of, id }) => (of.name === "queue" ? id : []));
      const lost = await ids();
      await muster("volume backup queue --force");
      await muster("volume backup");
      // The new data has filled keep=2, and has displaced no backup of the lost data.
      expect((await ids()).slice(0, -2)).toEqual(lost);
    });
  },
);
