/**
 * Tests of the web dashboard on a laptop, where `muster ui --web` connects through a context. The machine
 * that it is connected to loses power.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Browser, linkOf, missingBrowser } from "./browser.ts";
import { Fleet } from "./fleet.ts";
import { Laptop } from "./sshd.ts";

const missing = [
  ...missingTools(),
  ...missingBrowser(),
  ...["ssh", "sshd"].filter((tool) => Bun.which(tool) === null),
];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const counting = "trap 'exit 0' TERM; i=0; while :; do i=$((i+1)); echo line-$i-; sleep 0.2; done";

describe.skipIf(missing.length > 0)("the page on a laptop", () => {
  let fleet: Fleet;
  let browser: Browser;
  let server: ReturnType<Laptop["start"]>;
  beforeAll(async () => {
    fleet = await Fleet.up("pgf", 3);
    const run = ["run", fleet.image, "--name", "count", "--constraint", "node=n3", "--wait"];
    const [laptop] = await Promise.all([
      Laptop.beside(fleet),
      fleet.text("n3", ...run, "--", "sh", "-c", counting),
      Browser.start(`/run/netns/muster-${fleet.name}-sw`).then((started) => (browser = started)),
    ]);
    await laptop.text("context", "add", "lab", "ssh://root@n1", "ssh://root@n2");
    server = laptop.start("--context", "lab", "ui", "--web");
  });
  afterAll(async () => {
    server?.kill();
    await Promise.all([browser?.close(), server?.exited]);
    await fleet?.down();
  });

  test("fails over to another machine, including its log view, when the connected machine loses power", async () => {
    const page = await browser.open(await linkOf(server));
    const untilText = (words: string): Promise<unknown> =>
      waitFor(`the page shows ${words}`, async () => {
        const text = await page.locator("body").innerText();
        return text.includes(words) || notYet(text);
      });
    const numbers = async (): Promise<readonly number[]> =>
      [...(await page.locator("body").innerText()).matchAll(/line-(\d+)-/g)].map(([, one]) => Number(one));
    await untilText("connected to n1");
    await page.evaluate('location.hash = "#/default/count/logs"');
    await untilText("line-");
    await fleet.lab("kill", "n1");
    const before = Math.max(...(await numbers()));
    await untilText("connected to n2");
    await untilText(`line-${before + 10}-`);
    const after = await numbers();
    expect(after).toEqual(after.map((_, index) => index + (after[0] ?? 0)));
    await fleet.text("n3", "delete", "count", "--yes");
    await page.keyboard.press("Escape");
    await untilText("muster --context lab run nginx");
    expect(browser.faults).toEqual([]);
    server.kill("SIGINT");
    expect(await server.exited).toBe(0);
  });
});
