/**
 * Tests a failover with files that were never synced, and with a client that awaits a reply. Only the long
 * run does this.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { syncEveryMsDefault } from "../../src/model/storage/sync-interval.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { Fleet } from "./fleet.ts";
import { canReplicate, labOf, untilCurrent } from "./replicated-lab.ts";

const uploadBytes = 65_536;
/** Each upload is named after the host's uptime. Only the first instance uploads. */
const server = `trap 'exit 0' TERM
nc -ll -p 80 -e sh -c 'echo hello; sleep 3600' &
if [ ! -s /notes/uploads ]; then
  while usleep 250000; do
    [ -e /notes/start ] || continue
    read name _ </proc/uptime
    yes | head -c ${uploadBytes} >/data/$name && echo $name >>/notes/uploads
  done
fi
wait`;
/** The client has no timeout, sends nothing, and does not use TCP keepalive. */
const client = `nc db 80 -e sh -c 'cat >>/notes/client'; echo closed >>/notes/client; sleep 3600`;

describe.skipIf(!isLong || !canReplicate("a failover's effect on an application")).each(["lease", "fast"])(
  "after the primary's power loss with failover: %s",
  (failover) => {
    let fleet: Fleet;
    let survivor: string;
    let lostMs: number;
    const notePath = (name = ""): string => join(fleet.directory, "notes", name);
    const lines = (name: string): readonly string[] =>
      readFileSync(notePath(name), "utf8").split("\n").slice(0, -1);
    const run = (name: string, script: string, fields: object, ...volumes: string[]): Promise<string> => {
      const mounts = [...volumes, { bind: notePath(), target: "/notes", shared: true }];
      const path = join(fleet.directory, `${name}.json`);
      writeFileSync(
        path,
        JSON.stringify({ name, image: fleet.image, command: ["sh", "-c", script], mounts, ...fields }),
      );
      return fleet.text("n1", "apply", "-f", path, "--wait");
    };

    beforeAll(async () => {
      fleet = await Fleet.up("rcli", 3, { flags: ["--lossy-disks"], productionTimers: false });
      mkdirSync(notePath());
      for (const name of ["uploads", "client"]) writeFileSync(notePath(name), "");
      await run("db", server, { copies: 2, storage: "128Mi", failover }, "data:/data");
      const { primary } = await untilCurrent(fleet);
      survivor = defined(
        fleet.machines.find((one) => one !== primary),
        "another machine",
      );
      await run("client", client, { place: { on: [`node=${survivor}`] } });
      await waitFor("the client is connected", () => lines("client").length > 0);
      writeFileSync(notePath("start"), "");
      await waitFor("60 files are uploaded", () => lines("uploads").length >= 60);
      await untilCurrent(fleet);
      expect(lines("client")).toEqual(["hello"]);
      lostMs = Date.now();
      await labOf(fleet).kill(primary);
    });
    afterAll(async () => fleet?.down());

    test("a client that awaits a reply gets an error", async () => {
      await waitFor("the client's connection ends", () => lines("client").length > 1);
      console.log(`the client got its error after ${Date.now() - lostMs} ms`);
      expect(lines("client")).toEqual(["hello", "closed"]);
    });

    test("only the uploads of the last few seconds are lost", async () => {
      await fleet.untilExactly(survivor, "db", 1);
      const check = `cd /data; for name in *; do if yes | head -c ${uploadBytes} | cmp -s - $name; then echo $name; fi; done`;
      const intact = (await fleet.text(survivor, "exec", "db", "--", "sh", "-c", check)).split("\n");
      const uploads = lines("uploads");
      const lost = uploads.filter((name) => !intact.includes(name));
      const oldestMs = Math.round(1_000 * (Number(uploads.at(-1)) - Number(lost[0] ?? uploads.at(-1))));
      console.log(
        `${lost.length} of ${uploads.length} uploads are lost, the oldest ${oldestMs} ms before the last`,
      );
      expect(oldestMs).toBeLessThan(syncEveryMsDefault + 3_000);
    });
  },
);
