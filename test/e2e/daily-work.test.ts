/**
 * Three services and a migration on three machines: a bad release, its undo and its logs, and then the loss of
 * machines. Only the long run has this test. `SCREENSHOTS=DIRECTORY` saves pictures of the dashboard.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, run } from "./binary.ts";
import { Browser, layoutFaults, linkOf } from "./browser.ts";
import { installBuildah, writeWebContext } from "./buildah.ts";
import { Fleet } from "./fleet.ts";

/** Each build has its name in /index.html. The worker crashes in a build whose name contains "bad". */
const compose = (image: string): string => `name: shop
x-app: &app { image: shop-app, build: { context: app, args: [TEXT] } }
services:
  db:
    image: ${image}
    volumes: ["data:/data"]
    deploy: { placement: { constraints: [node.hostname==n3] } }
  migrate:
    <<: *app
    command: [/busybox, sh, -c, /busybox cat /index.html >> /data/migrations]
    volumes: ["data:/data"]
    depends_on: [db]
  web:
    <<: *app
    command: [/busybox, sh, -c, "/busybox cat /index.html; exec /busybox httpd -f -p 8080 -h /"]
    ports: ["8080:8080"]
    deploy: { replicas: 3, placement: { max_replicas_per_node: 1 } }
    depends_on: &after
      db: { condition: service_started }
      migrate: { condition: service_completed_successfully }
  worker:
    <<: *app
    command: [/busybox, sh, -c, "/busybox grep bad /index.html && exit 3; exec /busybox sleep 1d"]
    restart: always
    depends_on: *after
volumes: { data: {} }
`;

describe.skipIf(!isLong || !canRun("daily work", ["buildah", "runc", "busybox", "chromium"]))(
  "daily work",
  () => {
    let fleet: Fleet;
    const at = (path: string): string => join(fleet.directory, path);
    const muster = (words: string) => fleet.text("n1", ...words.split(" "));
    const release = (text: string, ...flags: string[]) =>
      run(
        [
          binaryPath,
          "apply",
          "-f",
          at("compose.yaml"),
          "--build",
          "--builder=buildah",
          "--timeout=5m",
          ...flags,
        ],
        {
          ...fleet.environment("n1"),
          PATH: `${at("bin")}:${process.env["PATH"]}`,
          TEXT: text,
        },
      );
    const builds = () =>
      Promise.all(["web", "worker"].map((name) => muster(`exec shop/${name} -- /busybox cat /index.html`)));
    const migrations = () => muster("exec shop/db -- cat /data/migrations");

    beforeAll(async () => {
      fleet = await Fleet.up("daily", 3);
      installBuildah(at("bin"), at("storage"));
      writeWebContext(at("app"));
      writeFileSync(at("compose.yaml"), compose(fleet.image));
      expect(await release("good", "--atomic")).toMatchObject({ code: 0 });
    });
    afterAll(() => fleet.down());

    test("one command undoes a bad release after a prune, and runs no migration", async () => {
      await release("bad", "--wait");
      await waitFor("the release has failed", async () =>
        (await muster("rollout history shop")).includes("failed"),
      );
      await muster("image prune --all --loaded");
      expect(await muster("rollout undo shop --wait --timeout 5m")).toContain("web");
      expect(await builds()).toEqual(["good\n", "good\n"]);
      expect(await migrations()).toBe("good\nbad\n");
    });

    test("the logs of the bad release are readable, in time order", async () => {
      expect(await muster("logs shop/worker --since 1h")).toContain("bad");
      expect(await muster("logs shop/web --since 1h")).toMatch(/^(.* good\n){3}(.* bad\n)+(.* good\n)+$/);
    });

    test("an atomic release undoes itself, and a restart does not bring its build back", async () => {
      expect(await release("also bad", "--atomic")).toMatchObject({ code: 1 });
      await muster("restart shop/web --wait --timeout 5m");
      expect(await builds()).toEqual(["good\n", "good\n"]);
      expect(await migrations()).toBe("good\nbad\nalso bad\n");
    });

    test.each([
      ["n2", "shop is serving, at risk"],
      ["n3", "shop is down"],
    ])("with %s off, the dashboard's first line says: %s", async (machine, line) => {
      await using stack = new AsyncDisposableStack();
      const server = stack.use(fleet.start("n1", "ui", "--web"));
      const browser = stack.adopt(await Browser.start(), (one) => one.close());
      const page = await browser.open(await linkOf(server));
      const untilHeading = (text: string) =>
        waitFor(`the first line has "${text}"`, async () => {
          const heading = await page.locator("h1").innerText();
          return heading.includes(text) || notYet(heading);
        });
      await fleet.lab("kill", machine);
      await fleet.untilDead("n1", machine);
      await untilHeading(line);
      for (const width of [1440, 390]) {
        await page.setViewportSize({ width, height: 900 });
        await waitFor("the page fits", async () => (await layoutFaults(page)).length === 0);
        const directory = process.env["SCREENSHOTS"];
        if (directory)
          await page.screenshot({ path: join(directory, `${machine}-${width}.png`), fullPage: true });
      }
      expect((await fleet.on("n1", "logs", "shop/web", "--since", "1h")).errors).toContain(machine);
      await fleet.lab("start", machine);
      await untilHeading("shop is serving.");
    });
  },
);
