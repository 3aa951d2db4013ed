/**
 * Tests of the `muster ui --web` page in a real browser, with keyboard and mouse. axe-core checks the page in
 * both colour schemes.
 */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { Locator, Page } from "playwright-core";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { accessibilityFaults, Browser, layoutFaults, linkOf, missingBrowser } from "./browser.ts";
import { Fleet } from "./fleet.ts";

const missing = [...missingTools(), ...missingBrowser()];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const markup = "<img src=x onerror=alert(1)>";
const hostile = `${markup} \u001b[31mred\u001b[0m \u0007bell \u202egnp.exe שלום 12`;
const chatter = `echo "$HOSTILE"; printf '%020000dneedle\\n' 0; seq 600; exec sleep 3600`;

/** Presses a button, and then its namesake in the dialog, once the dialog shows `preview`. */
async function confirm(page: Page, name: string, preview = name): Promise<void> {
  await page.getByRole("button", { name }).click();
  const dialog = page.locator("dialog", { hasText: preview });
  await dialog.waitFor();
  expect(await layoutFaults(page)).toEqual([]);
  await dialog.getByRole("button", { name, exact: true }).click();
}

describe.skipIf(missing.length > 0)("the page", () => {
  let fleet: Fleet;
  let browser: Browser;
  let page: Page;
  let link = "";
  const servers: ReturnType<Fleet["start"]>[] = [];
  /** The browser avoids the host's network, whose addresses other tests change. */
  const network = (): string => `/run/netns/muster-${fleet.name}-sw`;
  const serve = (...flags: readonly string[]): Promise<string> => {
    const server = Bun.spawn(["nsenter", `--net=${network()}`, binaryPath, "ui", "--web", ...flags], {
      env: { ...process.env, ...fleet.environment("n1") },
      stdio: ["pipe", "pipe", "pipe"],
    });
    servers.push(server);
    return linkOf(server);
  };

  beforeAll(async () => {
    fleet = await Fleet.up("page", 1);
    browser = await Browser.start(network());
    link = await serve();
    page = await browser.open(link, { viewport: { width: 1200, height: 800 } });
  });
  afterAll(async () => {
    for (const server of servers) server.kill();
    await Promise.all([browser?.close(), ...servers.map(({ exited }) => exited)]);
    await fleet?.down();
  });
  afterEach(() => expect(browser.faults.splice(0)).toEqual([]));

  const shows = (place: Locator, words: string): Promise<unknown> =>
    waitFor(`the page shows ${words}`, async () => {
      const text = (await place.allInnerTexts()).join("\n");
      return text.includes(words) || notYet(text);
    });
  const hasFocus = (selector: string): Promise<void> =>
    page.locator(`${selector}:focus`).waitFor({ state: "attached" });
  /** Accessibility is checked in the current colour scheme, and then in the other. */
  let colorScheme: "light" | "dark" = "light";
  async function isAccessible(): Promise<void> {
    expect(await accessibilityFaults(page)).toEqual([]);
    colorScheme = colorScheme === "light" ? "dark" : "light";
    await page.emulateMedia({ colorScheme });
    expect(await accessibilityFaults(page)).toEqual([]);
  }

  test("shows an empty state, and then new deployments without a click", async () => {
    await shows(page.locator("h1"), "Nothing is deployed yet.");
    await shows(page.locator("header"), "connected to n1");
    const shell = (script: string) => ({ image: fleet.image, command: ["sh", "-c", script], init: true });
    const documents = [
      { name: "mailer", restart: "never", ...shell("echo no route to the mail server; exit 3") },
      { name: "web", labels: { note: markup }, env: { HOSTILE: hostile }, ...shell(chatter) },
      { name: "odd", image: fleet.image, entrypoint: [`/${markup}\u202e`], restart: "never" },
    ];
    const file = join(fleet.directory, "page.yaml");
    await Bun.write(file, documents.map((one) => JSON.stringify(one)).join("\n---\n"));
    await fleet.text("n1", "apply", "-f", file);
    await shows(page.locator("h1 + p"), "Two of three deployments need attention.");
    await page.getByRole("img", { name: "n1: replica 0 running" }).waitFor();
    await shows(page.locator("header [aria-live=polite]"), "Two of three deployments need attention.");
    await isAccessible();
  });

  test("the keyboard suffices to find a problem, see its cause, read the log and restart", async () => {
    await page.keyboard.press("j");
    // The deployment that is down comes before the task that has failed.
    await hasFocus(".needs a[href$=odd]");
    await page.keyboard.press("j");
    await hasFocus(".needs a[href$=mailer]");
    await page.keyboard.press("Enter");
    await shows(page.locator("h1:focus"), "mailer");
    await shows(page.locator(".troubles"), "exited with 3");
    expect(await page.locator("main").innerText()).not.toContain("Leader n1");
    await page.locator(".details summary").press("Enter");
    await shows(page.locator("main"), "Leader n1");
    await isAccessible();
    await page.keyboard.press("l");
    await shows(page.getByRole("log"), "no route to the mail server");

    const before = (await fleet.inspect("n1", "mailer")).templateHash;
    await page.keyboard.press("r");
    await hasFocus("dialog button");
    await page.keyboard.press("Escape");
    await hasFocus(".tabs button");
    expect((await fleet.inspect("n1", "mailer")).templateHash).toBe(before);
    await page.keyboard.press("r");
    await hasFocus("dialog button");
    await page.keyboard.press("Enter");
    await shows(page.locator("footer"), "Restarting mailer.");
    expect((await fleet.inspect("n1", "mailer")).templateHash).not.toBe(before);

    await page.getByRole("button", { name: "Last failed run" }).press("Enter");
    await page.locator("[aria-pressed=true]:focus").waitFor();
    await shows(page.getByRole("log"), "no route to the mail server");
    await page.keyboard.press("Escape");
    await hasFocus(".matrix a[href$=mailer]");
  });

  test("a dialog opened right after another was dismissed stays open", async () => {
    await page.keyboard.press("Enter");
    await shows(page.locator("h1:focus"), "mailer");
    for (let round = 0; round < 10; round += 1) {
      await page.keyboard.press("r");
      await hasFocus("dialog button");
      await Promise.all([page.keyboard.press("Escape"), page.keyboard.press("r")]);
      await page.evaluate(
        "new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn)))",
      );
      expect(await page.locator("dialog[open]").count()).toBe(1);
      await page.keyboard.press("Escape");
      await hasFocus(".tabs button");
    }
    await page.keyboard.press("Escape");
    await hasFocus(".matrix a[href$=mailer]");
  });

  test("user text is escaped, and a log can be searched, selected and downloaded", async () => {
    await shows(page.locator(".needs"), markup);
    await page.keyboard.press("/");
    await page.keyboard.type("web");
    await shows(page.locator("main"), "Found 1 deployment.");
    await page.locator(".matrix tbody").getByRole("link").click();
    await page.locator(".details summary").click();
    await shows(page.locator(".labels"), `note=${markup}`);
    await page.getByRole("link", { name: "Logs", exact: true }).click();
    const log = page.getByRole("log");
    await shows(page.locator(".tools"), "602 lines");
    expect(await log.locator("p").count()).toBe(500);
    await log.press("Home");
    await shows(log, `${markup} red  bell gnp.exe \u200eשלום\u200e 12`);
    expect(await page.locator("img").count()).toBe(0);

    await page.getByRole("searchbox").fill("NEEDLE");
    await shows(page.locator(".tools"), "1 of 602 lines");
    await shows(log.locator("mark"), "needle");
    expect((await log.innerText()).length).toBeLessThan(300);
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Download" }).click(),
    ]);
    expect(await Bun.file(await download.path()).text()).toMatch(/^\S+Z 0 v1 0{20000}needle\n$/);
    await isAccessible();
  });

  test("scales after one confirmation, and shows why a request is rejected", async () => {
    await page.getByRole("button", { name: "Scale" }).click();
    const dialog = page.getByRole("dialog");
    await hasFocus("dialog input");
    await page.keyboard.type("99999\n");
    await dialog.getByRole("alert").waitFor();
    expect(await accessibilityFaults(page)).toEqual([]);
    await dialog.getByRole("spinbutton").fill("2");
    await dialog.getByRole("button", { name: "Scale" }).click();
    await shows(page.locator("h1"), "web 2 replicas run");
    await shows(page.locator(".tools"), "2 of 1204 lines");
  });

  test("the shell is loaded on demand, and does not trap the keyboard", async () => {
    const scripts =
      "performance.getEntriesByType('resource').filter(({ name }) => name.endsWith('.js')).map(({ decodedBodySize }) => decodedBodySize)";
    // The terminal emulator alone is larger than this.
    expect(Math.max(...(await page.evaluate<number[]>(scripts)))).toBeLessThan(260_000);
    await page.keyboard.press("s");
    await hasFocus(".xterm textarea");
    await shows(page.locator(".xterm-rows"), "#");
    await page.keyboard.type("echo $((6 * 7))-$HOSTNAME\n");
    await shows(page.locator(".xterm-rows"), "42-web-");
    await isAccessible();
    await page.keyboard.press("Shift+Tab");
    await hasFocus("select");
    await page.keyboard.press("Tab");
    await page.keyboard.type("exit 7\n");
    await shows(page.locator(".tools"), "The shell exited with code 7.");
  });

  test("a used link shows a hint, a read-only page has no buttons, and the page fits a phone", async () => {
    const phone = await browser.open(link, { viewport: { width: 360, height: 740 } });
    await shows(phone.locator("main"), "This page needs a new link.");
    await phone.goto(await serve("--read-only"));
    await shows(phone.locator("header"), "read-only");
    await shows(phone.locator(".needs"), "muster restart default/mailer");
    expect(await layoutFaults(phone)).toEqual([]);
    await phone.locator(".matrix").getByRole("link", { name: "odd" }).click();
    await shows(phone.locator("main"), "What happened");
    expect(await phone.locator(".tabs").locator("a, button").allInnerTexts()).toEqual(["Overview", "Logs"]);
    expect(await layoutFaults(phone)).toEqual([]);
    await phone.evaluate('location.hash = "#/default/mailer"');
    await phone.locator(".versions tbody tr").nth(1).waitFor();
    expect(await phone.getByRole("button", { name: "Roll back" }).count()).toBe(0);
    await phone.getByRole("link", { name: "n1" }).first().click();
    await shows(phone.locator("h1"), "n1 is alive");
    expect(await phone.getByRole("button", { name: "Drain" }).count()).toBe(0);

    servers.at(-1)?.kill();
    await shows(phone.locator("header"), "no response since");
    await phone.locator("main.stale").waitFor();
    expect(await accessibilityFaults(phone)).toEqual([]);
    await phone.close();
  });

  test("a scheduled job shows its schedule, and the result of a run that the page has started", async () => {
    const runs = await browser.open(await serve(), { viewport: { width: 1200, height: 800 } });
    await fleet.text("n1", "run", "--name", "yearly", "--schedule", "@yearly", "--wait", fleet.image, "true");
    await runs.getByRole("link", { name: "yearly", exact: true }).click();
    await shows(runs.locator("h1"), "runs on a schedule");
    const section = runs.locator("section", { hasText: "Schedule: @yearly (UTC)" });
    await shows(section, "The next run is in");
    await confirm(runs, "Run now");
    await shows(section.getByRole("row"), "ok");
    expect(await accessibilityFaults(runs)).toEqual([]);
    await runs.close();
  });

  test("a deployment's host names are links, and a fleet without an ingress gets a hint to add one", async () => {
    const named = await browser.open(await serve(), { viewport: { width: 1200, height: 800 } });
    const file = join(fleet.directory, "named.yaml");
    const hosts = [{ host: "shop.example.org", path: "/api", port: 80 }];
    const command = ["sleep", "3600"];
    await Bun.write(
      file,
      JSON.stringify({
        name: "shop",
        image: fleet.image,
        command,
        init: true,
        programs: { entrance: hosts },
      }),
    );
    await fleet.text("n1", "apply", "-f", file);
    await shows(named.locator(".needs"), "muster add ingress");
    await shows(named.locator(".matrix"), "1/1, down");
    expect(await named.locator(".names .site").getAttribute("href")).toBe("https://shop.example.org/api");
    expect(await accessibilityFaults(named)).toEqual([]);
    await named.locator(".names").getByRole("link", { name: "default/shop:80" }).click();
    await shows(named.locator("section", { hasText: "Host names and ports" }), "shop.example.org/api");
  });

  test("the pages of an application with long names fit 390 px, and roll a service back", async () => {
    await page.setViewportSize({ width: 390, height: 844 });
    const [namespace, name] = ["customer-communications", "notification-preferences-database"];
    const data = "/var/lib/postgresql/subscriptions/production/current";
    const file = join(fleet.directory, "long.yaml");
    await Bun.write(file, "hunter2");
    await fleet.text("n1", "secret", "set", `${namespace}/administrator-password`, file);
    for (const release of ["first", "second"]) {
      const manifest = {
        ...{ namespace, name, application: "internationalization", image: fleet.image },
        command: ["httpd", "-f"],
        init: true,
        env: { RELEASE: release, POSTGRES_ADMINISTRATOR_PASSWORD: { from: "administrator-password" } },
        mounts: [`subscriptions:${data}`],
        programs: { entrance: [{ host: "preferences.notifications.communications.example.org", port: 80 }] },
      };
      await Bun.write(file, JSON.stringify(manifest));
      await fleet.text("n1", "apply", "-f", file, "--wait");
    }
    await page.getByRole("link", { name: "Muster" }).click();
    await page.getByRole("searchbox").fill("");
    const group = page.locator(".matrix tbody", { hasText: `${namespace} / internationalization` });
    await shows(group, name);
    expect(await layoutFaults(page)).toEqual([]);
    await group.getByRole("link", { name: "Services and releases" }).click();
    await shows(page.locator(".hosts"), "preferences.notifications.communications.example.org");
    await fleet.text("n1", "exec", `${namespace}/${name}`, "--", "sh", "-c", `seq 400000 >${data}/rows`);
    await page.reload();
    await shows(page.locator(".volumes"), "2.6 MiB");
    await shows(page.locator(".backups"), `muster add backup -n ${namespace}`);
    await shows(page.locator(".releases"), `changed ${name}: env.RELEASE`);
    expect(await page.locator("main").innerText()).not.toMatch(/hunter2|second/);
    expect([...(await layoutFaults(page)), ...(await accessibilityFaults(page))]).toEqual([]);
    await page.locator(".services").getByRole("link", { name }).click();
    await shows(page.locator(".versions"), "by root");
    const headings = (await page.locator("h2").allInnerTexts()).slice(0, 5);
    expect(headings).toEqual(["Replicas", "Host names and ports", "Volumes", "Secrets", "Versions"]);
    await shows(page.locator(".two"), "administrator-password");
    expect([...(await layoutFaults(page)), ...(await accessibilityFaults(page))]).toEqual([]);
    await confirm(page, "Roll back", "back to version 1?");
    await shows(page.locator("footer"), "back to version 1.");
    expect(await fleet.text("n1", "inspect", `${namespace}/${name}`, "--manifest")).toContain(
      "RELEASE: first",
    );
  });

  test("a node's page shows its load and its data, drains it and uncordons it", async () => {
    await page.getByRole("link", { name: "n1" }).first().click();
    await shows(page.locator("main"), "% used");
    await shows(page.locator("section", { hasText: "subscriptions" }), "in use");
    await confirm(page, "Drain", "has its data there");
    await shows(page.locator("h1"), "n1 is draining");
    await shows(page.locator("main"), "must still move");
    expect([...(await layoutFaults(page)), ...(await accessibilityFaults(page))]).toEqual([]);
    await confirm(page, "Uncordon");
    await shows(page.locator("h1"), "n1 is alive");
  });

  test("the page undoes a release after it has shown the plan", async () => {
    for (const release of ["first", "second"]) {
      const manifest = {
        name: "report",
        application: "billing",
        image: fleet.image,
        job: { schedule: "@yearly" },
        env: { RELEASE: release },
      };
      await fleet.withInput("n1", JSON.stringify(manifest), "apply", "-f", "-");
    }
    await page.getByRole("link", { name: "Muster" }).click();
    await page.getByRole("link", { name: "Releases of billing" }).click();
    await confirm(page, "Undo", "by root (operator)");
    await shows(page.locator(".releases"), "undo to 1");
    expect([...(await layoutFaults(page)), ...(await accessibilityFaults(page))]).toEqual([]);
    expect(await fleet.text("n1", "inspect", "report", "--manifest")).toContain("RELEASE: first");
    await page.evaluate('location.hash = "#/@n1"');
  });

  test("a read that failed while the agent was down is repeated after the reconnection", async () => {
    await fleet.lab("kill-agent", "n1");
    await shows(page.locator("header"), "no response since");
    await page.getByRole("button", { name: "Drain" }).click();
    await shows(page.locator("dialog"), "No agent is listening");
    await fleet.lab("start-agent", "n1");
    await shows(page.locator("dialog"), "Muster will try to move");
    expect(await page.locator("dialog").innerText()).not.toContain("No agent is listening");
  });
});
