/** The steps of e2e/downloads.test.ts on Debian 13 systems that lack Muster's dependencies too. */
import { afterAll, expect, test } from "bun:test";
import { dirname, join } from "node:path";
import { testRelease } from "../../scripts/release-address.ts";
import { mustRun, releaseIfOld, run } from "../e2e/binary.ts";
import { asNewUser, installCommand, releaseServer } from "../e2e/new-user.ts";
import { canRun } from "../integration/machine-needs.ts";
import { waitFor } from "../wait-for.ts";
import { Rig, rigPrograms } from "./rig/rig.ts";
import { registryHost } from "./rig/switch.ts";

let started: Rig | undefined;
afterAll(() => started?.down());

test.skipIf(!canRun("downloads on bare systems", rigPrograms))(
  "an account without root installs the client, and turns three bare systems into a fleet that serves a page",
  async () => {
    await releaseIfOld();
    const rig = (started = await Rig.up(3, "bare"));
    await rig.push({ "busybox:1.37": { settings: [] } });
    const asUser = (script: string) => rig.switch.command(...asNewUser(rig.directory, script));
    const site = await Bun.file(join(import.meta.dir, "../../examples/site.yaml")).text();
    await Bun.write(join(rig.directory, "site.yaml"), site.replace("busybox:", `${registryHost}/busybox:`));
    await mustRun(["chown", "nobody", rig.directory, join(rig.directory, "key")]);
    rig.switch.spawn(...releaseServer(dirname(testRelease.directory)));
    await waitFor(
      "the web server responds",
      async () => (await run(asUser(`curl -I ${testRelease.url}`))).code === 0,
    );
    expect(await rig.system("n1").ssh("command -v muster runc conmon nft || true")).toBe("");

    await mustRun(asUser(installCommand));
    await mustRun(
      asUser(
        `muster node add --new-fleet --install-packages n1 n2 n3 -- --plain-http-registry ${registryHost}`,
      ),
    );
    await mustRun(asUser("muster apply -f ~/site.yaml --wait"));
    expect((await mustRun(asUser("muster nodes"))).match(/\balive\b/g)).toHaveLength(3);
    for (const page of await rig.each((system) => system.until("curl -fs --max-time 5 localhost:8080")))
      expect(page).toStartWith("hello from");
  },
);
