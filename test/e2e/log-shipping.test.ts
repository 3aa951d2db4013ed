/**
 * examples/log-shipping with Debian's syslog-ng, built from its unchanged Dockerfile. The host path differs,
 * because lab machines share /var/lib. Only the long run has this test.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { installDebianBuilder } from "./mediawiki/builder.ts";

const example = join(import.meta.dir, "../../examples/log-shipping");
const subject = "the log shipping example";

describe.skipIf(!isLong || !canRun(subject, ["buildah", "mmdebstrap", "runc", "busybox"]))(subject, () => {
  let fleet: Fleet;
  const at = (path: string): string => join(fleet.directory, path);

  async function apply(name: string, script: string, fields: object = {}): Promise<void> {
    const manifest = {
      name,
      image: fleet.image,
      entrypoint: ["sh", "-c", script],
      stopSignal: "SIGKILL",
      ...fields,
    };
    const applied = await fleet.withInput("n1", JSON.stringify(manifest), "apply", "-f", "-", "--wait");
    expect(applied).toMatchObject({ code: 0 });
  }

  /** Returns a deployment's messages, once the server has received the text `last`. */
  const received = (name: string, last: string): Promise<string[]> =>
    waitFor(`the server has "${last}" from ${name}`, async () => {
      const all = await readFile(at("server/messages"), "utf8").catch(() => "");
      const own = all.split("\n").filter((line) => line.split(" ")[3] === `default/${name}`);
      return own.some((line) => line.endsWith(` - ${last}`)) ? own : notYet(all.slice(-1_000));
    });
  const texts = async (name: string, last: string) =>
    (await received(name, last)).map((line) => line.split(" ").slice(7).join(" "));

  beforeAll(async () => {
    fleet = await Fleet.up("shipping", 2);
    await installDebianBuilder(at("bin"));
    await mustRun([at("bin/buildah"), "build", "--layers", "--tag=log-shipper:1", example]);
    await mustRun([
      at("bin/buildah"),
      "push",
      "log-shipper:1",
      `docker-archive:${at("image.tar")}:log-shipper:1`,
    ]);
    await fleet.text("n1", "image", "load", "-n", "logging", at("image.tar"));
    const link = 'mkdir -p /run/lib/muster; ln -s "$0/containers" /run/lib/muster/';
    for (const machine of fleet.machines)
      await fleet.lab("exec", machine, "--", "sh", "-ec", link, fleet.dataDirectory(machine));
    await mkdir(at("server"));
    await apply("server", "exec nc -ll -p 514 -e sh -c 'cat >> /server/messages'", {
      mounts: [`${at("server")}:/server`],
      ports: ["0.0.0.0:514:514"],
    });
    const manifest = (await readFile(join(example, "shipper.yaml"), "utf8"))
      .replace("/var/lib/muster", "/run/lib/muster")
      .replace("logs.example.org", (await fleet.status())[0]?.address ?? "");
    expect(await fleet.withInput("n1", manifest, "apply", "-f", "-", "--wait")).toMatchObject({ code: 0 });
  });
  afterAll(() => fleet.down());

  test.each(["n1", "n2"])("a line from %s arrives with its time and origin", async (machine) => {
    await apply(machine, "echo 'grüße ${HOME}' >&2; sleep 1d", { place: { on: [`node=${machine}`] } });
    const [message = ""] = await received(machine, "grüße ${HOME}");
    expect(message).toMatch(
      new RegExp(`^<14>1 \\S+\\.\\d{6}[+-]\\d\\d:\\d\\d ${machine} default/${machine} 0/\\w+ stderr - `),
    );
  });

  test("the output of a short job arrives", async () => {
    await apply("migrate", "echo migrated", { job: {} });
    expect(await texts("migrate", "migrated")).toEqual(["migrated"]);
  });

  test("each line arrives once while a container restarts", async () => {
    const script =
      "echo >> /data/starts; wc -l < /data/starts | grep -v 3 || { echo end; sleep 1d; }; sleep 3; exit 1";
    await apply("crashing", script, { mounts: ["data:/data"] });
    expect(await texts("crashing", "end")).toEqual(["1", "2", "end"]);
  });

  test("each line arrives once while the log rotates", async () => {
    const script = "for i in $(seq 150); do printf '%02000d\\n' $i; usleep 100000; done; echo end; sleep 1d";
    await apply("busy", script, { logs: { size: "64Ki" } });
    const numbers = (await texts("busy", "end")).slice(0, -1).map(Number);
    expect(numbers).toEqual(Array.from({ length: 150 }, (_, index) => index + 1));
  });

  test("each line arrives once across a release, a server outage and a restart of the collector", async () => {
    await apply("web", "echo first; sleep 1d");
    await received("web", "first");
    await fleet.text("n1", "scale", "server", "0", "--wait");
    await apply("web", "echo second; sleep 1d");
    await fleet.text("n1", "restart", "logging/shipper", "--wait");
    await fleet.text("n1", "scale", "server", "1", "--wait");
    expect(await texts("web", "second")).toEqual(["first", "second"]);
  });

  test("the collector closes the file of a removed container", async () => {
    await fleet.text("n1", "delete", "n2", "--yes", "--wait");
    const openOldLogs = (replica: string) =>
      fleet.text(
        "n1",
        "exec",
        `logging/shipper/${replica}`,
        "--",
        "sh",
        "-c",
        "find /proc/[0-9]*/fd -lname '*/old-logs/*' || true",
      );
    const count = async () => (await Promise.all(["0", "1"].map(openOldLogs))).join("").length;
    await waitFor("the files have moved", async () => (await count()) > 0);
    await waitFor("the files are closed", async () => (await count()) === 0);
  });
});
