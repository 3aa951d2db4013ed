/** Custom pages for the errors that the proxy itself sends. A replica's responses are never replaced. */
import type { Parameter, Values } from "../../addon.ts";
import { respondWith } from "./syntax.ts";

/** HTML by status code. */
export type ErrorPages = ReadonlyMap<number, string>;

/** A page must fit into one HAProxy buffer and, with the parameter's name, into one command-line argument. */
const pageBytesMax = 31 * 1024;
const placeholder = "{{status}}";

const kinds = [
  { name: "error-page", statuses: [500, 502, 503, 504], help: "HTML page for a site that does not respond" },
  { name: "not-found-page", statuses: [404], help: "HTML page for an unknown host or path" },
] as const;

export const errorPageParameters: readonly Parameter[] = kinds.map(({ name, help }) => ({
  name,
  help: `${help}, as @FILE; ${placeholder} becomes the status code`,
  fault: (html) => {
    if (Buffer.byteLength(html) > pageBytesMax) return `longer than ${pageBytesMax / 1024} KiB`;
    // Without this check, a forgotten @ would publish the file name as the page.
    return html.includes("<") ? undefined : `expected HTML; ${name}=@FILE reads a file`;
  },
}));

export function errorPagesOf(values: Values): ErrorPages {
  return new Map(
    kinds.flatMap(({ name, statuses }) => {
      const html = values[name];
      if (html === undefined) return [];
      return statuses.map((status) => [status, html.replaceAll(placeholder, `${status}`)] as const);
    }),
  );
}

export const pageFile = (status: number): string => `${status}.html`;

const responseOf = (directory: string, status: number): string =>
  `status ${status} content-type "text/html; charset=utf-8" file ${directory}/${pageFile(status)} hdr Cache-Control no-store`;

/** Returns settings for the `defaults` section. */
export function errorPageSettings(directory: string, pages: ErrorPages): readonly string[] {
  return [...pages.keys()].map((status) => `http-error ${responseOf(directory, status)}`);
}

/** Returns a rule that responds with the custom page for the status, or with `text` if there is none. */
export function pageOrText(directory: string, pages: ErrorPages, status: number, text: string): string {
  return pages.has(status)
    ? `http-request return ${responseOf(directory, status)}`
    : respondWith(status, text);
}
