import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { messageOf, textOf, type Item } from "./message.ts";
import { onlyFor, enqueue, dequeue, type Outbox } from "./outbox.ts";
import { postOf, urlFault, verdictOf } from "./services.ts";

const item = (headline: string, details: readonly string[] = []): Item => ({
  key: "shop/web",
  about: "deployment",
  name: "shop/web",
  state: "unwell",
  headline,
  details,
});
const rude = messageOf([item("<!channel> <https://a.example|b> & c\r\nX-Tags: skull\u202e")], 0);

test("user text is escaped for Slack", () => {
  const { text, blocks, mrkdwn } = JSON.parse(
    postOf({ service: "slack", url: "https://a.example/x" }, rude, 0).body,
  );
  expect(text).toBe("&lt;!channel&gt; &lt;https://a.example|b&gt; &amp; c  X-Tags: skull");
  expect(blocks).toEqual([{ type: "section", text: { type: "plain_text", text, emoji: false } }]);
  expect(mrkdwn).toBe(false);
});

const discordUrl = "https://discord.com/api/webhooks/123/a-B_c";
const mattermostUrl = `https://chat.example/hooks/${"a1".repeat(13)}`;
const detailed = messageOf([item("shop/web: ``` @everyone", ["next: wait"])], 0);
const fenced = "```\nshop/web: ''' @everyone\n  next: wait\n```";

test.each([
  ["discord", `${discordUrl}?thread_id=7`],
  ["json", `${discordUrl}?thread_id=7`],
  ["slack", `${discordUrl}/slack?thread_id=7`],
] as const)("Discord gets the whole text without mentions, as the receiver %s", (service, url) => {
  const post = postOf({ service, url }, detailed, 0);
  expect(post.url).toBe(`${discordUrl}?thread_id=7`);
  expect(JSON.parse(post.body)).toEqual({ content: fenced, allowed_mentions: { parse: [] } });
});

test.each(["mattermost", "slack"] as const)(
  "Mattermost gets the whole text, as the receiver %s",
  (service) => {
    expect(JSON.parse(postOf({ service, url: mattermostUrl }, detailed, 0).body)).toEqual({ text: fenced });
  },
);

test("Slack gets the title as `text`, and a Slack-compatible server gets the whole text", () => {
  const textAt = (url: string): string =>
    JSON.parse(postOf({ service: "slack", url }, detailed, 0).body).text;
  expect(textAt("https://hooks.slack.com/services/T/B/x")).toBe(detailed.title);
  expect(textAt("https://chat.example/x")).toBe(textOf(detailed, 0));
});

test("a text that is too long for Discord counts the omitted items", () => {
  const long = messageOf(
    Array.from({ length: 9 }, () => item("x".repeat(290))),
    0,
  );
  const { content } = JSON.parse(postOf({ service: "discord", url: discordUrl }, long, 0).body);
  expect(content).toEndWith("\nand 3 more: muster ps -A lists them\n```");
});

test("a message omits the placeholder for withheld output", () => {
  const quoted = "not ready: readiness probe: exited with 1: muster-withheld (replica 0 on n1)";
  const plain = "not ready: readiness probe: exited with 1 (replica 0 on n1)";
  expect(messageOf([item(quoted, [quoted])], 0)).toMatchObject({
    title: plain,
    items: [{ headline: plain, details: [plain] }],
  });
});

test("ntfy gets JSON at its root and Gotify at /message, with no user text in headers", () => {
  const ntfy = postOf({ service: "ntfy", url: "https://ann:p%40ss@a.example/push/alerts/" }, rude, 0);
  expect(ntfy.url).toBe("https://a.example/push/");
  expect(ntfy.headers).toEqual({
    "content-type": "application/json",
    authorization: `Basic ${btoa("ann:p@ss")}`,
  });
  expect(JSON.parse(ntfy.body)).toMatchObject({ topic: "alerts", priority: 4 });
  for (const url of ["https://a.example", "https://a.example/message"]) {
    const gotify = postOf({ service: "gotify", url, token: "t" }, rude, 0);
    expect(gotify).toMatchObject({ url: "https://a.example/message", headers: { "x-gotify-key": "t" } });
  }
});

test("every message fits every service, and counts the omitted items", async () => {
  const text = fc
    .tuple(fc.oneof(fc.string({ unit: "binary" }), fc.constant("&<😀")), fc.nat(200))
    .map(([one, times]) => `x${one.repeat(times)}`);
  const items = fc.array(fc.tuple(text, fc.array(text)), { minLength: 1 });
  const property = fc.property(items, (all) => {
    const message = messageOf(
      all.map(([headline, details]) => item(headline, details)),
      0,
    );
    expect(message.items.length).toBeGreaterThan(0);
    expect(message.items.length + message.more).toBe(all.length);
    expect(Buffer.byteLength(textOf(message, 1_000))).toBeLessThanOrEqual(4_096);
    const { blocks } = JSON.parse(
      postOf({ service: "slack", url: "https://a.example" }, message, 1_000).body,
    );
    expect(blocks[0].text.text.length).toBeLessThanOrEqual(3_000);
    const { content } = JSON.parse(postOf({ service: "discord", url: discordUrl }, message, 1_000).body);
    expect(content.length).toBeLessThanOrEqual(2_000);
  });
  await fc.assert(property, { numRuns: 30 });
});

test("an invalid URL is rejected without being echoed", () => {
  for (const url of [
    "a.example/secret",
    "ftp://a.example/secret",
    "https://a.example/secret x",
    "https://a:%secret@a.example/x",
  ])
    expect(urlFault("json", url)).toMatch(/^(?!.*secret)./);
  expect(urlFault("ntfy", "https://a.example/")).toContain("topic");
  expect(urlFault("ntfy", "HTTPS://a.example/alerts\r\n")).toBeUndefined();
});

test("the backoff doubles, and Retry-After is honoured as seconds or a date", () => {
  expect([0, 1, 2, 2_000].map((failures) => verdictOf({}, failures, 0))).toEqual([
    1_000, 2_000, 4_000, 300_000,
  ]);
  const asked = ["30", new Date(90_000).toUTCString(), "99999999", "soon", "-5"];
  expect(asked.map((retryAfter) => verdictOf({ status: 429, retryAfter }, 0, 0))).toEqual([
    30_000, 90_000, 3_600_000, 1_000, 1_000,
  ]);
  expect([204, 400, 404].map((status) => verdictOf({ status }, 0, 0))).toEqual(["taken", "refused", 1_000]);
});

test("a full outbox drops the oldest messages, and counts them per receiver", () => {
  let outbox: Outbox = { letters: [], dropped: {} };
  for (let at = 0; at < 1_000; at += 1) {
    const message = messageOf([item("down")], at);
    outbox = dequeue(enqueue(outbox, message, ["dead", "live"]), "live", message, 0);
  }
  expect(JSON.stringify(outbox).length).toBeLessThan(50_000);
  expect(outbox.letters.at(-1)?.message.atMs).toBe(999);
  expect(outbox.dropped).toEqual({ dead: 1_000 - outbox.letters.length, live: 0 });
  expect(onlyFor(outbox, ["live"])).toEqual({ letters: [], dropped: { live: 0 } });
});
