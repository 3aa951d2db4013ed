/** A volume comes back from a snapshot, and from a restic repository that Debian's rclone serves. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { inNamespace, switchAddress4 } from "../../src/lab/switch.ts";
import { canRun } from "../integration/machine-needs.ts";
import { missingTools, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet, registryHost } from "./fleet.ts";
import { resticImage } from "./s3-server.ts";

const rclone = join(import.meta.dir, "../../.tools/debian-rclone/usr/bin/rclone");
const address = `${switchAddress4}:9001`;

describe.skipIf(!canRun("volume restores", [...missingTools(), "restic", rclone]))("a plain volume", () => {
  let fleet: Fleet;
  let server: Bun.Subprocess | undefined;
  const muster = (words: string) => fleet.text("n1", ...words.split(" "));
  const inside = (name: string, script: string) => fleet.text("n2", "exec", name, "--", "sh", "-ec", script);
  const contentOf = (name: string) => inside(name, "cd /data; stat -c '%n %u:%g %a' *; cat table");
  const original = "table 70:71 640\nfirst\n";
  const spoil = () => inside("records", "rm /data/table; echo second >/data/table; touch /data/later");

  async function deploy(name: string): Promise<void> {
    const file = JSON.stringify({ name, image: fleet.image, mounts: ["data:/data"] });
    const applied = await fleet.withInput("n1", file, "apply", "-f", "-", "--wait", "--timeout=5m");
    expect(applied).toMatchObject({ code: 0 });
  }

  beforeAll(async () => {
    fleet = await Fleet.shared("restore", "restored");
    await deploy("records");
    await inside("records", "cd /data; echo first >table; chown 70:71 table; chmod 640 table");
  });
  afterAll(async () => {
    server?.kill("SIGKILL");
    await server?.exited;
    await fleet?.down();
  });

  test("a snapshot restores the files, and its clone gives them to another deployment", async () => {
    await muster("volume snapshot records --name before --within 1m");
    await spoil();
    await deploy("records-copy");
    await muster("volume clone records@before records-copy --replace");
    expect(await contentOf("records-copy")).toBe(original);
    await muster("volume restore records@before");
    expect(await contentOf("records")).toBe(original);
  });

  test("a backup restores the files with their owner and mode, and restic alone reads it", async () => {
    const [repository, password] = [join(fleet.directory, "restic"), join(fleet.directory, "restic.txt")];
    await Bun.write(password, "only for this lab\n");
    const serve = [rclone, "serve", "restic", "--config=", `--addr=${address}`, repository];
    server = Bun.spawn(inNamespace(`muster-${fleet.name}-sw`, serve), { stderr: "ignore" });
    await pushExampleImages(fleet, { "restic/restic:test": resticImage });
    await fleet.inSwitch("curl", "-s", "--noproxy", "*", "--retry", "8", "--retry-connrefused", address);
    await fleet.text(
      ...(["n1", "add", "backup", "of=records", "within=1m", "--timeout=5m"] as const),
      `repository=rest:http://${address}/`,
      `password=@${password}`,
      `restic-image=${registryHost}/restic/restic:test`,
    );
    await muster("volume backup records");
    // Restore by ID, because the schedule may add a backup of the spoiled files.
    const [{ id }] = JSON.parse(await muster("volume ls --backups --json"));

    await spoil();
    await muster(`volume restore records --backup ${id}`);
    expect(await contentOf("records")).toBe(original);
    await spoil();
    expect(await muster(`volume restore records --backup ${id} --in-place`)).not.toContain("to undo");
    expect(await contentOf("records")).toBe(original);
    await muster(`volume clone records yesterday --backup ${id} --path data/table`);
    const read = ["run", "--rm", "--name=yesterday", "-v", "data:/data", fleet.image, "cat", "/data/table"];
    expect(await fleet.text("n1", ...read)).toBe("first\n");
    await muster("volume backup records");
    expect(await muster("volume clone --all restore restored --backup latest --partial")).toContain(
      "restored/records on",
    );
    const staged = ["run", "--rm", "-n", "restored", "--name=records", "-v", "data:/data", fleet.image];
    expect(await fleet.text("n1", ...staged, "cat", "/data/table")).toBe("first\n");
    await muster("delete --all --volumes --yes -n restored");
    const restic = ["restic", "--no-cache", "--no-lock", "--repo", repository, "--password-file", password];
    const deletion = ["delete", "--all", "--volumes", "-n", "restore"];
    const errors = expect.stringMatching(/warning: the off-site backups remain.*password.*repository=rest:/);
    expect(await fleet.on("n1", ...deletion)).toMatchObject({ code: 2, errors });
    expect(await fleet.on("n1", ...deletion, "--yes")).toMatchObject({ code: 0, errors });
    expect(await mustRun([...restic, "dump", id, "/data/data/table"])).toBe("first\n");
  });
});
