/** Brings examples/mediawiki back after the loss of all its machines, as the guide says. Only the long run has this test. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Disaster, newMachines, oldMachines } from "./disaster.ts";
import type { Fleet } from "./fleet.ts";
import { IngressLab, missingForIngress } from "./ingress-lab.ts";
import { Authors } from "./mediawiki/authors.ts";
import { WikiClient } from "./mediawiki/client.ts";
import { pngOf } from "./mediawiki/png.ts";
import { installWiki, rebuildWiki, site } from "./mediawiki/wiki-lab.ts";
import { canReplicate, untilCurrent } from "./replicated-lab.ts";
import { s3Programs } from "./s3-server.ts";

let internet: IngressLab;
let fleet: Fleet;
let disaster: Disaster;

/** Requests a URL without end, and collects the HTTP statuses. An empty wiki responds with 404, and 0 is no response. */
function poll(url: string): AsyncDisposable & { readonly statuses: readonly number[] } {
  const statuses: number[] = [];
  const end = new AbortController();
  const flags = ["--connect-to", `::${site.address}:`, "--connect-timeout", "1", "--output", "/dev/null"];
  const loop = (async () => {
    for (; !end.signal.aborted; await Bun.sleep(100))
      statuses.push(Number((await internet.curl(...flags, "--write-out", "%{http_code}", url)).out));
  })();
  return {
    statuses,
    [Symbol.asyncDispose]() {
      end.abort();
      return loop;
    },
  };
}

const subject = "the MediaWiki example, after the loss of all machines";
const programs = [...missingForIngress(), ...s3Programs, "buildah", "mmdebstrap"];

describe.skipIf(!isLong || !canReplicate(subject) || !canRun(subject, programs))(subject, () => {
  beforeAll(async () => {
    internet = await IngressLab.up("disaster", 6, { empty: newMachines });
    fleet = internet.fleet;
    disaster = await Disaster.prepare(fleet, "mediawiki");
    await installWiki(internet, oldMachines);
  });
  afterAll(async () => {
    await disaster?.s3.stop();
    await internet?.down();
  });

  test("returns with its pages, uploads and certificate, and never serves an empty site", async () => {
    const client = new WikiClient(internet, site);
    await client.logIn();
    const authors = new Authors(client);
    try {
      await disaster.follow("n1", "add backup");
      await disaster.writeFleetFile();
      // The last backup is newer than the fleet's file.
      await authors.untilWritten();
    } finally {
      await authors.stop();
    }
    await fleet.text("n1", "volume", "backup", "-n", "mediawiki");
    const certificate = await internet.untilServed(site.host, oldMachines);

    await disaster.destroyMachines();
    const lostMs = Date.now();
    const [edit, upload] = [
      defined(authors.edits.at(-1), "an edit"),
      defined(authors.uploads.at(-1), "an upload"),
    ];
    await using page = poll(`https://${site.host}/index.php?action=raw&oldid=${edit.result}`);
    await using file = poll(upload.result);
    await disaster.restoreFleet();
    await rebuildWiki(fleet, "n4");
    await waitFor("the ingress responds without the wiki", () => page.statuses.includes(503));
    expect(await fleet.text("n4", "ps", "-n", "mediawiki")).toMatch(
      /volume restore mediawiki\/db --backup.*volume forget/,
    );
    expect(["db", "web", "worker", "schema"].flatMap((name) => fleet.containers(name))).toEqual([]);

    console.log(await disaster.follow("n4", "restore --all"));
    for (const { statuses } of [page, file])
      await waitFor(
        "the wiki responds",
        () => statuses.at(-1) === 200 || notYet(`status ${statuses.at(-1)}`),
      );
    console.log(`the wiki served again ${Math.round((Date.now() - lostMs) / 1_000)} s after the loss`);
    expect([await authors.lostEdits(0), await authors.lostUploads(0)]).toEqual([[], []]);
    expect(await internet.untilServed(site.host, newMachines)).toBe(certificate);
    for (const name of ["db", "volume--uploads"]) await untilCurrent(fleet, `mediawiki/${name}`);
    await client.edit("After", "This edit follows the restore.");
    await client.upload("After.png", pngOf(0));
    await fleet.text("n4", "volume", "backup", "-n", "mediawiki");

    const statuses = [...page.statuses, ...file.statuses];
    const counts = [...Map.groupBy(statuses, String)].map(([status, all]) => `${all.length} x ${status}`);
    console.log(
      `${authors.edits.length} edits, ${authors.uploads.length} uploads; statuses: ${counts.join(", ")}`,
    );
    expect(statuses.filter((status) => status !== 0 && status !== 200 && status < 500)).toEqual([]);
  });
});
