/**
 * Generates docs/page.png, the README's screenshot of the web dashboard, from a lab in which one machine has
 * lost power. Needs root, the tools of the end-to-end tests, and Debian's fonts-inter, fonts-jetbrains-mono
 * and pngquant.
 */
import { join } from "node:path";
import { missingTools, mustRun } from "../test/e2e/binary.ts";
import { Browser, linkOf, missingBrowser } from "../test/e2e/browser.ts";
import { Fleet } from "../test/e2e/fleet.ts";

const missing = [
  ...missingTools(),
  ...missingBrowser(),
  ...(Bun.which("pngquant") === null ? ["pngquant"] : []),
];
if (missing.length > 0) throw new Error(`not on this machine: ${missing.join(", ")}`);

const shell = (script: string) => ({ command: ["sh", "-c", script], init: true });
const shop = { application: "shop" };
const blog = { application: "blog" };
const deployments = [
  { ...shop, name: "web", replicas: 3, ports: ["8080:80"], ...shell("httpd -f -p 80") },
  { ...shop, name: "api", replicas: 2 },
  { ...shop, name: "worker", replicas: 4, ...shell("while sleep 0.2; do echo job done; done") },
  { ...blog, name: "db", mounts: ["data:/data"] },
  { ...blog, name: "site" },
];

const fleet = await Fleet.up("pict", 3, { productionTimers: true });
let browser: Browser | undefined;
let server: ReturnType<Fleet["start"]> | undefined;
try {
  await fleet.untilAllAlive();
  const apply = async (machine: string, one: object, ...flags: readonly string[]): Promise<void> => {
    const file = join(fleet.directory, "shown.yaml");
    const usual = { image: fleet.image, resources: { cpu: "100m", memory: "256Mi" } };
    await Bun.write(file, JSON.stringify({ ...usual, ...one }));
    await fleet.text(machine, "apply", "-f", file, ...flags);
  };
  for (const [at, one] of deployments.entries()) await apply(`n${(at % 3) + 1}`, one, "--wait");
  const dying = (await fleet.inspect("n1", "db")).replicas[0]?.nodeName ?? "n3";
  const survivor = dying === "n1" ? "n2" : "n1";
  await apply(survivor, { ...blog, name: "mailer", ...shell("echo cannot reach smtp.example.com; exit 1") });

  server = fleet.start(survivor, "ui", "--web");
  browser = await Browser.start();
  const page = await browser.open(await linkOf(server), {
    viewport: { width: 1100, height: 600 },
    deviceScaleFactor: 1.5,
  });
  page.setDefaultTimeout(120_000);
  await fleet.lab("kill", dying);
  await page.getByText("volume forget").first().waitFor();
  await page.getByText("Two of six deployments need attention.").last().waitFor();
  await page.locator("tr", { hasText: "worker" }).getByText("4/4").waitFor();
  // Wait at least ten seconds after the power loss, so that the usage figures come from the rescheduled
  // replicas.
  await page.getByText(/last seen \d\d+s ago/).waitFor();

  const shot = join(fleet.directory, "page.png");
  await page.screenshot({ path: shot, fullPage: true, style: "main { padding-block: 36px !important }" });
  await mustRun([
    "pngquant",
    "--force",
    "--strip",
    "--nofs",
    "--output",
    join(import.meta.dir, "../docs/page.png"),
    "64",
    shot,
  ]);
} finally {
  server?.kill();
  await browser?.close();
  await fleet.down();
}
