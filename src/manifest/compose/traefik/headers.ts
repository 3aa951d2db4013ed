/** Converts the static headers of Traefik's `headers` middleware. */
import { siteValues } from "../../../model/ingress/site-values.ts";
import { isTrue, type Difference, type Part } from "./labels.ts";

/**
 * Maps each option to its header, and to a fixed value if the option is a boolean. If two set the same
 * header, the later wins.
 */
const options: Readonly<Record<string, readonly [header: string, value?: string]>> = {
  framedeny: ["X-Frame-Options", "DENY"],
  customframeoptionsvalue: ["X-Frame-Options"],
  contenttypenosniff: ["X-Content-Type-Options", "nosniff"],
  browserxssfilter: ["X-XSS-Protection", "1; mode=block"],
  custombrowserxssvalue: ["X-XSS-Protection"],
  contentsecuritypolicy: ["Content-Security-Policy"],
  contentsecuritypolicyreportonly: ["Content-Security-Policy-Report-Only"],
  referrerpolicy: ["Referrer-Policy"],
  permissionspolicy: ["Permissions-Policy"],
  featurepolicy: ["Feature-Policy"],
};

export const convertedHeaders = new RegExp(
  `^headers\\.(?:custom(?:request|response)headers\\.|stsseconds=\\d+$|(?:${Object.keys(options).join("|")}|stsincludesubdomains|stspreload|forcestsheader|sslredirect|allowedhosts)=)`,
);

type Headers = Readonly<Record<string, string>>;

/**
 * Returns the headers to set. Requests pass the middlewares in order and responses in reverse, and the last
 * one to set a header wins.
 */
export function headersOf(middlewares: readonly Part[]): {
  readonly request: Headers;
  readonly response: Headers;
  readonly differences: readonly Difference[];
} {
  const differences: Difference[] = [];
  const valid = ({ name, from }: Part, lines: readonly Line[], isRequest: boolean): readonly Line[] =>
    lines.flatMap(([header, value]): readonly Line[] => {
      const checked = siteValues.headers({ [header]: value });
      if (checked.ok) return [[header, value]];
      // The application may trust this request header. If the configured value is invalid, remove the header,
      // so that a value sent by the client cannot take its place.
      const isRemoved = isRequest && siteValues.headers({ [header]: "" }).ok;
      const message = `a header of the middleware ${name} is ${isRemoved ? "removed" : "not set"}: ${checked.error}`;
      differences.push({ from, message });
      return isRemoved ? [[header, ""]] : [];
    });
  const lastOfEach = (lines: readonly Line[]): Headers =>
    Object.fromEntries(new Map(lines.map((line) => [line[0].toLowerCase(), line])).values());
  return {
    request: lastOfEach(
      middlewares.flatMap((one) => valid(one, custom(one, "headers.customrequestheaders."), true)),
    ),
    response: lastOfEach(
      middlewares
        .toReversed()
        .flatMap((one) =>
          valid(one, [...securityHeaders(one), ...custom(one, "headers.customresponseheaders.")], false),
        ),
    ),
    differences,
  };
}

type Line = readonly [name: string, value: string];

function custom({ labels }: Part, start: string): readonly Line[] {
  return [...labels]
    .filter(([key]) => key.startsWith(start))
    .map(([, { key, value }]) => [key.slice(start.length), value]);
}

function securityHeaders({ labels }: Part): readonly Line[] {
  const optionValue = (option: string): string => labels.get(`headers.${option}`)?.value ?? "";
  const lines = Object.entries(options).flatMap(([option, [header, fixed]]): readonly Line[] =>
    (fixed === undefined ? optionValue(option) !== "" : isTrue(optionValue(option)))
      ? [[header, fixed ?? optionValue(option)]]
      : [],
  );
  if (!/^0*[1-9]\d*$/.test(optionValue("stsseconds"))) return lines;
  const more = `${isTrue(optionValue("stsincludesubdomains")) ? "; includeSubDomains" : ""}${isTrue(optionValue("stspreload")) ? "; preload" : ""}`;
  return [...lines, ["Strict-Transport-Security", `max-age=${optionValue("stsseconds")}${more}`]];
}
