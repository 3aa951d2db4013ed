/** Tests of `muster ui` in a pseudo-terminal, with the keys that a new user would press. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const csi = "\u001b[";

/** A program in a minimal terminal emulator that supports only what the dashboard uses. */
class Session {
  readonly child: Bun.Subprocess;
  /** The program's complete output. */
  sent = "";
  #confirmed = 0;

  constructor(words: readonly string[], env: Readonly<Record<string, string>>) {
    const decoder = new TextDecoder();
    this.child = Bun.spawn([...words], {
      env: { ...process.env, TERM: "xterm", NO_COLOR: "", ...env },
      terminal: {
        cols: 80,
        rows: 24,
        data: (terminal, data) => {
          this.sent += decoder.decode(data, { stream: true });
          const asked = this.sent.split(`${csi}5n`).length - 1;
          for (; this.#confirmed < asked; this.#confirmed += 1) terminal.write(`${csi}0n`);
        },
      },
    });
  }

  /** The dashboard's screen while it is active, or else all output after it exited. */
  get screen(): string {
    const [, second, text = ""] = /^.*\[\?1049([hl])(.*)$/s.exec(this.sent) ?? [undefined, "l", this.sent];
    if (second === "l") return text;
    const rows: string[] = [];
    let row = 0;
    for (const part of text.split(csi).slice(1)) {
      const [, numbers = "", command, rest = ""] = /^([?\d;]*)(\w)(.*)$/s.exec(part) ?? [];
      if (command === "H") row = Number.parseInt(numbers) - 1;
      if (command === "J") rows.length = 0;
      rows[row] = `${command === "K" ? "" : (rows[row] ?? "")}${rest}`;
    }
    return rows.join("\n");
  }

  async after(keys: string, wanted: RegExp): Promise<void> {
    this.child.terminal?.write(keys);
    await waitFor(
      `the screen shows ${wanted}`,
      async () => wanted.test(this.screen) || notYet(`\n${this.screen}`),
    );
  }
}

describe.skipIf(missing.length > 0)("the terminal dashboard", () => {
  let fleet: Fleet;
  const sessions: Session[] = [];
  function start(words: readonly string[], env: Readonly<Record<string, string>> = {}): Session {
    const session = new Session(words, { ...fleet.environment("n1"), ...env });
    sessions.push(session);
    return session;
  }

  beforeAll(async () => {
    fleet = await Fleet.up("tui", 3);
    const failing = String.raw`printf 'no such host \033]0;title\007<b>日本</b>\n'; exit 1`;
    await Promise.all([
      fleet.text("n1", "run", "--name", "mailer", "--restart", "never", fleet.image, "sh", "-c", failing),
      fleet.text("n1", "run", "--name", "web", "--replicas", "3", "--wait", fleet.image),
    ]);
  });
  afterEach(() => {
    for (const { child } of sessions.splice(0)) {
      child.kill("SIGKILL");
      child.terminal?.close();
    }
  });
  afterAll(async () => fleet?.down());

  test("shows a problem and its log, and supports restart, shell, scaling and resizing", async () => {
    const view = start([binaryPath, "ui"]);
    await view.after("", /One of two deployments needs attention[^]*! mailer[^]*l for its logs/);
    await view.after("l", /no such host <b>日本<\/b>/);
    expect(view.sent).not.toContain("\u001b]");
    await view.after("r", /Restart mailer, one replica at a time\?/);
    await view.after("y", /mailer is being restarted/);
    await view.after("l/web\r", /web +3\/3 .*\[●\]\*/);
    await view.after("s", /A shell in web\/0[^]*# /);
    await view.after("stty size; echo $((6 * 7))\r", /24 80\r\n42/);
    await view.after("exit\r", /The shell exited/);
    await view.after("+y", /web +4\/4/);
    view.child.terminal?.resize(200, 50);
    await view.after("", /^.{194}via n1/);
    await view.after("q", /^$/);
    expect(await view.child.exited).toBe(0);
  });

  test("switches the namespace, shows a manifest, and rolls back unless the prompt is outdated", async () => {
    const apply = async (release: string): Promise<void> => {
      const job = { schedule: "0 0 1 1 *" };
      const manifest = {
        name: "report",
        application: "billing",
        image: fleet.image,
        job,
        env: { RELEASE: release },
      };
      const { code } = await fleet.withInput(
        "n1",
        JSON.stringify(manifest),
        "apply",
        "-n",
        "shop",
        "-f",
        "-",
      );
      expect(code).toBe(0);
    };
    await apply("one");
    const view = start([binaryPath, "ui", "-n", "default"]);
    await view.after("", /DEPLOYMENT/);
    await view.after(":sh", /›shop/);
    await view.after("\r", /-n shop[^]*shop\/report +job[^]*part of +billing/);
    await view.after("u", /nothing to undo/);
    await apply("two");
    await view.after("u", /Roll shop\/report back to version 1\?/);
    await apply("three");
    await view.after("y", /was updated while the prompt was open/);
    await view.after("u", /back to version 2\?/);
    await view.after(`${csi}Dy`, /is rolling back to version 1/);
    await view.after("u", /version 3 was undone by the last rollback/);
    await view.after("ny", /RELEASE: \(hidden\)/);
    await view.after("x", /RELEASE: one/);
    await view.after("0", /web[^]*shop \/ billing[^]*shop\/report +job/);
    await apply("four");
    await view.after("Gh", /› 4 .*root/);
    await view.after("u", /Changes[^]*Return billing to release 3\?/);
    await view.after("y", /undo to 3/);
  });

  test("restores the terminal after Ctrl-Z, Ctrl-C and signals", async () => {
    const shell = start(["bash", "--norc", "--noediting", "+o", "history"], { PS1: "$ ", NO_COLOR: "1" });
    // The dashboard is not a separate job, so the shell does not restore the terminal modes for it.
    const script = `a=$(stty -g); sh -c 'echo pid $$; exec ${binaryPath} ui'; [ $a = $(stty -g) ] && echo as-$((1))-was`;
    for (const end of ["\u0003", "SIGTERM", "SIGHUP"] as const) {
      await shell.after(`(${script})\r`, /via n1/);
      if (end === "\u0003") {
        await shell.after("\u001a", /Stopped/);
        await shell.after("fg\r", /via n1/);
      } else process.kill(Number([...shell.sent.matchAll(/pid (\d+)/g)].at(-1)?.[1]), end);
      await shell.after(end === "\u0003" ? end : "", /as-1-was/);
    }
    expect(shell.sent).not.toContain("31m");
  });

  test("reports a dead machine, and the loss of its own agent", async () => {
    const view = start([binaryPath, "ui", "-n", "default"]);
    const lines = start([binaryPath, "ui"], { TERM: "dumb" });
    await view.after("", /via n1/);
    await view.after("/web\r", /\/web +esc all/);
    await lines.after("", /Node n3 is alive/);
    await fleet.lab("kill", "n3");
    await view.after("", /!n3[^]*n3 died: /);
    await lines.after("", /Node n3 is dead/);
    expect(lines.sent).not.toContain("\u001b");
    await fleet.lab("kill-agent", "n1");
    await view.after("", /No node has responded[^]*web/);
    await fleet.lab("start-agent", "n1");
    await view.after("", /via n1/);
  });
});
