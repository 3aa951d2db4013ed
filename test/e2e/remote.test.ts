/** Tests from a laptop outside the fleet, with the system's ssh and a context of three machines. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readBackup } from "../../src/backup/backup-file.ts";
import { allPids, argumentsOf } from "../../src/lab/processes.ts";
import { largeImage, writeLayout } from "../integration/served-image.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { Laptop } from "./sshd.ts";

const missing = [...missingTools(), ...["ssh", "sshd"].filter((tool) => Bun.which(tool) === null)];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const counting = "trap 'exit 0' TERM; i=0; while :; do i=$((i+1)); echo $i; sleep 0.1; done";

describe.skipIf(missing.length > 0)("from a laptop", () => {
  let fleet: Fleet;
  let laptop: Laptop;
  beforeAll(async () => {
    fleet = await Fleet.up("rem", 3);
    laptop = await Laptop.beside(fleet);
    for (const name of ["ann", "cut"]) await fleet.text("n3", "access", "add", name, "--role", "operator");
    const run = ["run", fleet.image, "--name", "count", "--constraint", "node=n3", "--wait"];
    await fleet.text("n3", ...run, "--", "sh", "-c", counting);
    await laptop.text("context", "add", "lab", "ssh://n1", "ssh://ann@n2", "ssh://n3:22");
    await waitFor("ann has a socket on each machine", async () => {
      const all = await Promise.all(
        fleet.machines.map((name) => laptop.run("--host", `ssh://${name}`, "ps")),
      );
      const failed = all.find(({ code }) => code !== 0);
      return failed === undefined || notYet(failed.errors);
    });
  });
  afterAll(async () => {
    await fleet?.down();
  });

  const leftBehind = (): readonly string[] => [
    ...readdirSync(join(laptop.home, "run")),
    ...allPids()
      .map((pid) => argumentsOf(pid)?.join(" ") ?? "")
      .filter((words) => words.includes(join(laptop.home, "run"))),
  ];

  function follow(words = ["logs", "count/0"]) {
    const command = laptop.start("--context", "lab", ...words, "-f");
    let text = "";
    void (async () => {
      for await (const piece of command.stdout) text += Buffer.from(piece).toString();
    })();
    const lines = (): readonly string[] => text.split("\n").slice(0, -1);
    const untilLine = (count: number): Promise<unknown> =>
      waitFor(`line ${count}`, async () => {
        if (command.exitCode !== null) throw new Error(await command.stderr.text());
        return lines().length >= count || notYet(`${lines().length} lines`);
      });
    return { command, lines, untilLine };
  }

  test.each([
    ["ssh://n1:2222", "was not reached"],
    ["ssh://stranger", "host key of ssh://stranger is not known"],
    ["ssh://eve@n1", "refused the login"],
    ["ssh://cut@n1", "forbids forwarding"],
    ["ssh://bob@n1", "bob has no access"],
    ["ssh://bob@n1/run/muster/people/ann.sock", "bob may not open"],
  ])("%s: %s", async (host, words) => {
    const { code, errors } = await laptop.run("--host", host, "ps");
    expect([code, errors]).toEqual([3, expect.stringContaining(words)]);
    expect(leftBehind()).toEqual([]);
  });

  test("an archive on the laptop is loaded on the selected machine", async () => {
    const archive = join(laptop.home, "idle.tar");
    await laptop.text("--host", "ssh://root@n3", "image", "save", fleet.image, "-o", archive);
    expect(await laptop.text("--host", "ssh://n2", "image", "load", archive, "--local")).toEndWith(
      "on n2 only\n",
    );
    expect(await fleet.text("n2", "image", "ls")).toContain("idle:1");
  });

  test("a folder on the laptop becomes a volume of another machine before the first apply, and comes back", async () => {
    const [sent, back] = [join(laptop.home, "sent"), join(laptop.home, "exported")];
    const bytes = randomBytes(3_000_000);
    await Bun.write(join(sent, "rows"), bytes);
    await Bun.$`chown -R 999:999 ${sent} && chmod 700 ${sent}`;
    const shop = (...words: readonly string[]) => laptop.text("--context", "lab", "-n", "shop", ...words);
    await shop("volume", "import", "volume:db", sent, "--node", "n3");
    const manifest = join(laptop.home, "db.yaml");
    const mounts = [{ volume: "db", target: "/db", shared: true }];
    writeFileSync(manifest, JSON.stringify({ name: "db", image: fleet.image, mounts }));
    await shop("apply", "-f", manifest, "--wait");
    expect(await shop("exec", "db", "--", "ls", "-lnd", "/db")).toMatch(/^drwx------ +\d+ 999 +999 /);
    await shop("volume", "export", "db", back);
    expect([readFileSync(join(back, "rows")).equals(bytes), statSync(back).uid]).toEqual([true, 999]);
    expect(await shop("volume", "ls", "--snapshots")).not.toContain("@");
    await shop("delete", "db", "--yes", "--wait");
  });

  test.if(isLong)(
    "a slow upload shows its progress, and another machine needs no second upload",
    async () => {
      const layout = join(laptop.home, "large");
      await writeLayout(layout, largeImage(3, 1));
      await Bun.$`tar -cf ${layout}.tar -C ${layout} .`;
      const load = (machine: string) =>
        laptop.run(
          "--host",
          `ssh://${machine}`,
          "image",
          "load",
          `${layout}.tar`,
          "--name",
          "large:1",
          "--local",
        );
      await fleet.inSwitch(..."tc qdisc add dev br0 root tbf rate 1mbit burst 32k latency 200ms".split(" "));
      const first = await load("n1").finally(() => fleet.inSwitch(..."tc qdisc del dev br0 root".split(" ")));
      expect(first).toMatchObject({ code: 0, errors: expect.stringContaining("MB of 3.1 MB") });
      expect(await load("n2")).toMatchObject({
        code: 0,
        errors: expect.stringContaining("the fleet has the other 3.1 MB"),
      });
    },
  );

  test("backup and doctor run the remote machine's own binary, and the backup is saved on the laptop", async () => {
    const host = ["--host", `ssh://root@n2${fleet.dataDirectory("n2")}/muster.sock`];
    const [file, passphrase] = [join(laptop.home, "fleet.backup"), join(laptop.home, "passphrase")];
    writeFileSync(passphrase, "secret\n");
    await laptop.text(...host, "backup", file, "--passphrase-file", passphrase);
    expect(readBackup(readFileSync(file), file, "secret").deployments).toMatchObject([
      { spec: { name: "count" } },
    ]);
    expect((await laptop.run(...host, "doctor")).out).toContain("CHECK");
    const odd = "/no file's $HOME;`id`";
    const { code, errors } = await laptop.run(...host, "doctor", "--config", odd);
    expect([code, errors]).toEqual([2, expect.stringContaining(odd)]);
    expect(leftBehind()).toEqual([]);
  });

  test("a context does not use a machine of another fleet", async () => {
    await laptop.text("context", "add", "other", "ssh://root@n2", "ssh://root@n3");
    mkdirSync(join(laptop.home, ".local/state/muster/fleets"), { recursive: true });
    writeFileSync(join(laptop.home, ".local/state/muster/fleets/other"), "fd000000\n");
    const { code, errors } = await laptop.run("--context", "other", "delete", "count", "--yes");
    expect([code, errors]).toEqual([3, expect.stringContaining("ssh://root@n3 belongs to the fleet")]);
    expect(leftBehind()).toEqual([]);
  });

  test.each(["SIGINT", "SIGKILL"] as const)("nothing is left behind after %s", async (signal) => {
    const { command, untilLine } = follow();
    await untilLine(1).finally(() => command.kill(signal));
    await command.exited;
    await waitFor(
      "ssh and its directory are gone",
      () => leftBehind().length === 0 || notYet(leftBehind().join()),
    );
  });

  test("logs, events and a wait continue when their machine dies, without missing or duplicate lines", async () => {
    const { command, lines, untilLine } = follow();
    const events = follow(["events"]);
    const manifest = join(laptop.home, "gate.json");
    const probes = { readiness: { exec: ["/bin/sh", "-c", "test -e /go"], period: "1s" } };
    writeFileSync(
      manifest,
      JSON.stringify({ name: "gate", image: fleet.image, place: { on: ["node=n3"] }, probes }),
    );
    const waiting = laptop.start("--context", "lab", "apply", "-f", manifest, "--wait");
    try {
      await Promise.all([untilLine(1), events.untilLine(1)]);
      await waitFor("gate runs", async () => fleet.containers("gate").length > 0);
      await fleet.lab("kill", "n1");
      await waitFor("gate is ready", async () => {
        const { code, errors } = await fleet.on("n3", "exec", "gate", "--", "touch", "/go");
        return code === 0 || notYet(errors);
      });
      expect([await waiting.exited, await waiting.stderr.text()]).toEqual([
        0,
        expect.stringContaining("continuing with"),
      ]);
      await untilLine(lines().length + 20);
      await waitFor(
        "the machine's death is reported",
        async () =>
          events.lines().some((line) => line.includes("n1 is dead, last heard")) ||
          notYet(events.lines().join("\n")),
      );
    } finally {
      waiting.kill();
      command.kill("SIGINT");
      events.command.kill("SIGINT");
    }
    expect(await events.command.exited).toBe(0);
    expect(events.lines()).toEqual([...new Set(events.lines())]);
    expect(await command.exited).toBe(0);
    expect(lines()).toEqual(lines().map((_, index) => `${index + 1}`));
    expect(await command.stderr.text()).toContain("continuing with ssh://ann@n2");
  });

  test("ps, exec and cp work with a dead machine in the context, which causes only one delay", async () => {
    await laptop.text("context", "use", "lab");
    writeFileSync(join(laptop.home, ".cache/muster/failed-hosts.json"), "");
    const first = await laptop.run("ps");
    expect(first).toMatchObject({ code: 0, out: expect.stringContaining("count") });
    expect(first.errors).toContain("ssh://n1 was not reached");
    writeFileSync(join(laptop.home, "there"), "from the laptop\n");
    await laptop.text("cp", join(laptop.home, "there"), "count/0:/note");
    expect(await laptop.run("exec", "count", "--", "cat", "/note")).toEqual({
      code: 0,
      out: "from the laptop\n",
      errors: "",
    });
    await laptop.text("cp", "count/0:/note", join(laptop.home, "back"));
    expect(readFileSync(join(laptop.home, "back"), "utf8")).toBe("from the laptop\n");
    expect(leftBehind()).toEqual([]);
  });
});
