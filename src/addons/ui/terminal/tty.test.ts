import { expect, test } from "bun:test";
import { setImmediate as turn } from "node:timers/promises";
import { bad, span } from "./line.ts";
import { Screen } from "./screen.ts";
import { Tty } from "./tty.ts";

const size = { columns: 10, rows: 3 };
const cursor = { row: 0, column: 0 };

test("only changed lines are sent, each erased before it is written", () => {
  const screen = new Screen(true);
  const paint = (...texts: string[]) =>
    screen.paint({ lines: texts.map((text) => [span(text)]), cursor }, size);
  expect(paint("one", "two")).toContain("\u001b[2J");
  expect(paint("one", "two")).toBe("");
  const bytes = paint("one", "日本語のログです");
  expect(bytes).toContain("\u001b[2H\u001b[K日本語の…\u001b[");
  expect(bytes).not.toContain("one");
  screen.forget();
  expect(paint("one")).toContain("one");
});

test("red is not sent if colours are off", () => {
  const paint = (hasColour: boolean) => new Screen(hasColour).paint({ lines: [[bad("! x")]], cursor }, size);
  expect([paint(true).includes("31m"), paint(false).includes("31m")]).toEqual([true, false]);
});

function harness(write: () => Promise<void> = () => Promise.resolve()) {
  const keys = new TransformStream<Uint8Array, Uint8Array>();
  const typing = keys.writable.getWriter();
  const seen = { sent: "", isRaw: false, count: 0, ends: [] as unknown[] };
  const tty = new Tty(
    {
      size: () => size,
      raw() {
        seen.isRaw = true;
        return () => (seen.isRaw = false);
      },
      onResize: () => () => {},
      input: () => keys.readable,
      write(data) {
        seen.sent += String(data);
        return write();
      },
    },
    {
      frame() {
        if (seen.count < 0) throw new Error("a bug");
        return { lines: [[span(`frame ${seen.count}`)]], cursor };
      },
      onInput() {},
      end: (error) => seen.ends.push(error),
    },
    { hasColour: true },
  );
  async function flood(): Promise<void> {
    for (let times = 0; times < 100; times += 1) {
      seen.count += 1;
      tty.draw();
      await turn();
    }
  }
  const confirm = () => typing.write(Buffer.from("\u001b[0n")).then(() => turn());
  return { tty, seen, flood, confirm, frames: () => seen.sent.match(/frame \d+/g) ?? [] };
}

test("a blocked connection gets only the newest frame when it unblocks", async () => {
  const drained = Promise.withResolvers<void>();
  const { tty, flood, frames } = harness(() => drained.promise);
  tty.open();
  await flood();
  drained.resolve();
  await turn();
  expect(frames()).toEqual(["frame 100"]);
});

test("a slow terminal gets at most two unconfirmed frames", async () => {
  const { tty, flood, frames, confirm } = harness();
  tty.open();
  await turn();
  await confirm();
  await flood();
  await confirm();
  expect(frames()).toEqual(["frame 0", "frame 1", "frame 2", "frame 100"]);
});

test("a terminal that never confirms gets every frame", async () => {
  const { tty, flood, frames } = harness();
  tty.open();
  await flood();
  expect(frames().at(-1)).toBe("frame 100");
});

test("a drawing error closes the dashboard, and the terminal is restored after its last receipt", async () => {
  const { tty, seen, confirm } = harness();
  const close = tty.open();
  await turn();
  seen.count = -1;
  tty.draw();
  expect(seen.ends).toEqual([new Error("a bug")]);
  const closed = close();
  await turn();
  expect(seen.isRaw).toBe(true);
  await confirm();
  await closed;
  expect(seen.isRaw).toBe(false);
  expect(seen.sent).toEndWith("\u001b[?25h\u001b[?1049l");
});
