/** The commands of the guide's page on nightly copies, word by word, with Debian's restic, rclone and SQLite. */
import { afterAll, expect, test } from "bun:test";
import { readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";

const root = join(import.meta.dir, "../..");
const page = readFileSync(join(root, "docs/guide/nightly-copies.md"), "utf8");
const [setUp = "", restore = ""] = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map((block) => block[1]);
const programs = { restic: "restic", rclone: "rclone", sqlite3: "sqlite3" };

let fleet: Fleet | undefined;
afterAll(async () => fleet?.down());

test.skipIf(!isLong || !canRun("the recipe for nightly copies", Object.keys(programs)))(
  "a copy is made, and restored on another machine when the first is lost",
  async () => {
    const lab = (fleet = await Fleet.up("night", 3));
    await pushExampleImages(lab, { "library/copy-tools:1": { programs, settings: [] } });
    symlinkSync(join(root, "examples"), join(lab.directory, "examples"), "dir");
    const type = (machine: string, lines: string): Promise<string> =>
      mustRun(["sh", "-ec", `cd "$0"\n${lines}`, lab.directory], {
        ...lab.environment(machine),
        PATH: `${dirname(binaryPath)}:${process.env["PATH"]}`,
      });
    const machineOf = (name: string): string => lab.containers(name)[0]?.machine ?? "";
    const firstOrder = (machine: string): Promise<string> =>
      type(
        machine,
        "muster exec shopdb -- sqlite3 -cmd '.timeout 10000' /data/shop.db 'SELECT min(at) FROM orders'",
      );

    expect(await type("n1", setUp)).toContain("1 snapshots");
    const [lost, store, first] = [machineOf("shopdb"), machineOf("store"), await firstOrder("n1")];
    await lab.lab("kill", lost);
    await waitFor(`${lost} is dead`, async () =>
      (await lab.nodes(store)).some(({ name, status }) => name === lost && status === "dead"),
    );
    expect(await type(store, restore.replace("n1", lost))).toContain("restored");
    expect([lost, store, machineOf("shopdb")].toSorted()).toEqual([...lab.machines]);
    expect(await firstOrder(store)).toBe(first);
    await type(store, "muster runs begin nightly --wait");
  },
);
