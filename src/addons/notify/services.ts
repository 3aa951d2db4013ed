/**
 * Builds the webhook request for each service, and interprets the response. No I/O. User text never goes into
 * a header.
 */
import { textOf, textWithin, type Message } from "./message.ts";
import { backoffMs } from "../../model/backoff.ts";

export const services = ["slack", "discord", "mattermost", "ntfy", "gotify", "json"] as const;
export type Service = (typeof services)[number];

export interface Receiver {
  readonly service: Service;
  /** The URL is secret, like the token. */
  readonly url: string;
  readonly token?: string | undefined;
}

export interface Post {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

const discordPath = /^(\/api(?:\/v\d+)?\/webhooks\/\d+\/[\w-]+)(?:\/slack)?$/;
const mattermostPath = /\/hooks\/[a-z\d]{26}$/;
/** Discord rejects a longer `content`. */
const discordLengthMax = 2_000;

/**
 * Returns the payload format. A Discord or Mattermost URL in the `slack` parameter gets that service's own
 * format, because neither supports Slack's blocks. So does a Discord URL in the `json` parameter.
 */
function formatOf(service: Service, path: string): Service {
  if ((service === "slack" || service === "json") && discordPath.test(path)) return "discord";
  return service === "slack" && mattermostPath.test(path) ? "mattermost" : service;
}

export function postOf({ service, url: address, token }: Receiver, message: Message, dropped: number): Post {
  const { atMs, ...content } = message;
  const { title, severity, items } = content;
  const text = textOf(message, dropped);
  const isBad = items.some(({ state }) => state === "unwell");
  const url = new URL(address);
  const headers: Record<string, string> = { "content-type": "application/json" };
  if (url.username !== "" || url.password !== "") {
    const pair = [url.username, url.password].map(decodeURIComponent).join(":");
    headers["authorization"] = `Basic ${Buffer.from(pair).toString("base64")}`;
    [url.username, url.password] = ["", ""];
  }
  if (token !== undefined && service === "gotify") headers["x-gotify-key"] = token;
  else if (token !== undefined) headers["authorization"] = `Bearer ${token}`;
  const post = (body: unknown): Post => ({ url: url.href, headers, body: JSON.stringify(body) });
  const path = url.pathname.replace(/\/+$/, "");
  switch (formatOf(service, path)) {
    case "slack": {
      // Slack does not interpret markup, mentions or links in a `plain_text` block. The top-level `text`
      // field is shown in push notifications.
      const block = {
        type: "section",
        text: { type: "plain_text", text: escapeForSlack(text), emoji: false },
      };
      const plain = { mrkdwn: false, parse: "none", unfurl_links: false, unfurl_media: false };
      // Other servers with Slack's API may ignore the blocks, and show only `text`.
      const isSlack = /(^|\.)slack(-gov)?\.com$/.test(url.hostname);
      return post({ text: escapeForSlack(isSlack ? title : text), blocks: [block], ...plain });
    }
    case "discord": {
      url.pathname = discordPath.exec(path)?.[1] ?? path;
      const shortened = textWithin(message, dropped, discordLengthMax - codeBlock("").length);
      return post({ content: codeBlock(shortened), allowed_mentions: { parse: [] } });
    }
    case "mattermost":
      return post({ text: codeBlock(text) });
    case "ntfy": {
      // ntfy expects JSON at the server's root, with the topic in the body.
      const cut = path.lastIndexOf("/") + 1;
      url.pathname = path.slice(0, cut);
      const priority = severity === "down" ? 5 : isBad ? 4 : 3;
      return post({ topic: path.slice(cut), title, message: text, priority });
    }
    case "gotify":
      url.pathname = path.endsWith("/message") ? path : `${path}/message`;
      return post({
        title,
        message: text,
        priority: severity === "down" ? 10 : isBad ? 8 : 4,
        extras: { "client::display": { contentType: "text/plain" } },
      });
    default:
      return post({ id: String(atMs), at: new Date(atMs).toISOString(), text, ...content, dropped });
  }
}

/**
 * Wraps text in a code block, where Markdown, mentions and links have no effect. Backticks are replaced so
 * that they cannot close the block.
 */
function codeBlock(text: string): string {
  return `\`\`\`\n${text.replaceAll("`", "'")}\n\`\`\``;
}

/** Escapes Slack's three control characters. */
function escapeForSlack(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
}

/** Returns a validation error for the URL, or undefined. The error never quotes the URL, which is secret. */
export function urlFault(service: Service, text: string): string | undefined {
  const url = /\s/.test(text.trim()) ? null : URL.parse(text.trim());
  if (url === null || !/^https?:$/.test(url.protocol))
    return "expected one URL that begins with https:// or http://";
  try {
    decodeURIComponent(`${url.username}:${url.password}`);
  } catch {
    return "a % in the URL's user or password must be written as %25";
  }
  if (service === "ntfy" && !/\/[\w-]{1,64}\/*$/.test(url.pathname))
    return "expected the URL of a topic, such as https://ntfy.example.org/TOPIC";
  return undefined;
}

export interface WebhookResponse {
  /** The HTTP status. Undefined if there was no response. */
  readonly status?: number;
  readonly retryAfter?: string | null;
}

const backoffMaxMs = 300_000;
const retryAfterMaxMs = 3_600_000;

/**
 * Classifies a response:
 * - `taken`: the message was delivered.
 * - `refused`: this message will never be accepted, although the next one may be.
 * - A number: retry after that many milliseconds.
 */
export function verdictOf(
  { status = 0, retryAfter }: WebhookResponse,
  failures: number,
  nowMs: number,
): "taken" | "refused" | number {
  if (status >= 200 && status < 300) return "taken";
  if ([400, 413, 422].includes(status)) return "refused";
  const header = retryAfter?.trim() ?? "";
  const retryAfterMs = /^\d+$/.test(header)
    ? Number(header) * 1_000
    : (header.endsWith("GMT") && Date.parse(header) - nowMs) || 0;
  return Math.max(backoffMs(1_000, backoffMaxMs, failures), Math.min(retryAfterMaxMs, retryAfterMs));
}
