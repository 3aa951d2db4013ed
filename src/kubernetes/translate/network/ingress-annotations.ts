/** Translates the annotations of common ingress controllers into options of `hosts`. */
import type { Ingress } from "kubernetes-types/networking/v1";
import { siteValues } from "../../../model/ingress/site-values.ts";
import type { Json } from "../../../model/deployment/programs.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Draft } from "../draft.ts";
import { choose, type Field } from "../field.ts";
import { guardOf, guardPattern } from "./auth-annotations.ts";
import { internalPattern, isPublic, type Guard } from "./route.ts";

interface IngressOptions {
  fields: Record<string, Draft>;
  allowsRedirect: boolean;
  forcesRedirect: boolean;
  isPassthrough: boolean;
  stripsPath: boolean;
  canary?: { readonly weight: number; readonly total: number };
  guard?: Guard | undefined;
}

/** Annotations of deployment tools, which no ingress controller reads. */
const toolPattern = /^(kubectl\.kubernetes\.io|(meta\.)?helm\.sh|argocd\.argoproj\.io|muster)\/|^[^/]*$/;
/** Annotations that may protect the backend, or that change which requests it receives. */
const refusedPattern = /rewrite|modsecurity|waf|strip-path|^(permanent|temporal)-redirect$|tls\.options/;
/** More such annotations, which a stored Ingress may have. */
const harmfulPattern =
  /^limit-|rate-?limit|^(app-root|server-alias(-regex)?|from-to-www-redirect|upstream-hash-by|custom-headers|proxy-ssl-(secret|verify)|proxy-(cookie|redirect)-.*|(ssl|grpc)-services|server-(ssl|proto)|secure-backends|request-redirect|backend-path-prefix|use-private-ip|security-groups|methods|(actions|conditions)\.(?!ssl-redirect$).*|(request|response)-set-header|cors-enable)$/;
/** Annotations that `addNewerOptions` reads. */
const newerPattern =
  /^(enable-cors|cors-(allow-(origin|methods|headers|credentials)|expose-headers|max-age)|limit-(rps|rpm|burst-multiplier)|upstream-vhost|x-forwarded-prefix|canary(-weight(-total)?)?|(ingress\.)?allow-http)$/;
const unsafe =
  "is not supported, and ignoring it could expose or break the backend: remove it, or use hosts in a Muster manifest";

type Annotations = ReadonlyMap<string, Field<string>>;

/** ingress-nginx reads booleans with Go's `ParseBool`. */
const isTrue = (field?: Field<string>): boolean => /^(1|t|true)$/i.test(field?.value ?? "");
const isFalse = (field?: Field<string>): boolean => /^(0|f|false)$/i.test(field?.value ?? "");

/** Adds the options for which a stored Ingress may have invalid values. */
function addNewerOptions(options: IngressOptions, annotations: Annotations): void {
  const text = (name: string) => annotations.get(name)?.value;
  const list = (name: string) =>
    text(name)
      ?.match(/[^\s,]+/g)
      ?.slice();
  const set = (
    field: "cors" | "rateLimit" | "requestHeaders",
    origin: Field | undefined,
    value: Json & Draft,
  ) => {
    const checked = siteValues[field](value);
    if (checked.ok) options.fields[field] = origin?.with(value);
    else origin?.harmful(checked.error);
  };
  const cors = omitUndefined({
    origins: list("cors-allow-origin"),
    methods: list("cors-allow-methods"),
    headers: list("cors-allow-headers"),
    expose: list("cors-expose-headers"),
    maxAge: text("cors-max-age"),
    credentials: !isFalse(annotations.get("cors-allow-credentials")),
  });
  if (isTrue(annotations.get("enable-cors"))) set("cors", annotations.get("enable-cors"), cors);

  // nginx allows a burst of several times the rate, so the period is as many times longer.
  const burst = Number(text("limit-burst-multiplier")) || 5;
  const [rate, other] = ["limit-rpm", "limit-rps"].filter((name) => Number(text(name) ?? 0) !== 0);
  if (rate) set("rateLimit", annotations.get(rate), `${Number(text(rate)) * burst}/${burst}${rate.at(-1)}`);
  if (other) annotations.get(other)?.harmful(`cannot be combined with ${rate}: remove one`);

  const headers = omitUndefined({
    Host: text("upstream-vhost"),
    "X-Forwarded-Prefix": text("x-forwarded-prefix"),
  });
  const header = annotations.get("upstream-vhost") ?? annotations.get("x-forwarded-prefix");
  if (JSON.stringify(headers).includes("$"))
    header?.harmful("cannot use nginx's variables: write the value itself");
  else set("requestHeaders", header, headers);
  options.forcesRedirect ||= isFalse(annotations.get("ingress.allow-http") ?? annotations.get("allow-http"));

  if (!isTrue(annotations.get("canary"))) return;
  const [weight, total] = [Number(text("canary-weight") ?? 0), Number(text("canary-weight-total") ?? 100)];
  options.canary = { weight, total };
  if (![weight, total - weight, total - 1].every((count) => Number.isInteger(count) && count >= 0))
    annotations.get("canary")?.error("canary-weight must be a whole number from 0 to canary-weight-total");
  for (const [name, annotation] of annotations) if (name.startsWith("canary-by")) annotation.error(unsafe);
}

/** `strippingTargets` has, for each path, the `rewrite-target` that only removes its prefix. */
export function optionsOf(
  ingress: Field<Ingress>,
  strippingTargets: readonly (string | undefined)[],
): IngressOptions {
  const options: IngressOptions = {
    fields: {},
    allowsRedirect: true,
    forcesRedirect: false,
    isPassthrough: false,
    stripsPath: false,
  };
  const { fields } = options;
  const annotations = new Map<string, Field<string>>();
  const guarding: [string, Field<string>][] = [];
  for (const [key, annotation] of ingress.get("metadata").get("annotations").entries()) {
    const name = key.slice(key.indexOf("/") + 1);
    const value = annotation.value?.trim() ?? "";
    if (name === "auth-url" && value === "")
      annotation.warning("is empty, so the paths are served without authentication");
    if (toolPattern.test(key) || value === "") continue;
    annotations.set(name, annotation.with(value));
    switch (name) {
      case "rewrite-target":
        options.stripsPath = strippingTargets.every((target) => target === value);
        if (!options.stripsPath)
          annotation.error(
            "a rewrite can only remove a prefix: use the target /$2, and write each path as /PREFIX(/|$)(.*)",
          );
        break;
      case "use-regex":
        // Each path is checked for regular expressions anyway.
        break;
      case "proxy-body-size":
      case "client-max-body-size":
        // The units of nginx are binary, and 0 means no limit.
        if (!/^0[kmg]?$/i.test(value))
          fields["maxBody"] = annotation.with(value.replace(/[kmg]$/i, (unit) => `${unit.toUpperCase()}i`));
        break;
      case "proxy-read-timeout":
      case "timeout-server":
        fields["timeout"] = annotation.with(/^\d+$/.test(value) ? `${value}s` : value);
        break;
      case "backend-protocol":
        fields["protocol"] = choose(annotation.with(value.toUpperCase()), {
          HTTP: undefined,
          HTTPS: "https",
          GRPC: "h2c",
        });
        break;
      case "whitelist-source-range":
      case "allowlist-source-range": {
        const ranges = value.split(",").map((range) => range.trim());
        const checked = siteValues.addresses(ranges);
        if (checked.ok) fields["addresses"] = annotation.with(ranges);
        else options.guard = { origin: annotation, problem: checked.error };
        break;
      }
      case "affinity":
        fields["sticky"] = choose(annotation, { cookie: true });
        break;
      case "ssl-redirect":
        options.allowsRedirect = value !== "false";
        break;
      case "force-ssl-redirect":
        options.forcesRedirect = value === "true";
        break;
      case "ssl-passthrough":
        options.isPassthrough = value === "true";
        break;
      default:
        if (guardPattern.test(name) && value !== "false") guarding.push([name, annotation.with(value)]);
        else if (refusedPattern.test(name) && value !== "false") annotation.error(unsafe);
        else if (newerPattern.test(name)) break;
        else if (harmfulPattern.test(name) && !/^(false|off|0)$/.test(value)) annotation.harmful(unsafe);
        else annotation.note(`Muster's ingress ignores the annotation ${name}`);
    }
  }
  addNewerOptions(options, annotations);
  options.guard ??= guardOf(guarding, ingress.value?.spec?.rules?.map(({ host }) => host) ?? []);
  if (options.guard && options.isPassthrough)
    options.guard = {
      origin: options.guard.origin,
      problem: "cannot be combined with ssl-passthrough: remove one",
    };
  const classes = ["ingress.class", "scheme", "router.entrypoints"].map((name) => annotations.get(name));
  for (const field of [ingress.get("spec").get("ingressClassName"), ...classes])
    if (
      field?.value?.split(",").every((name) => internalPattern.test(name)) &&
      fields["addresses"] === undefined
    )
      field.harmful(
        `asks for an internal ingress, but ${isPublic}: list the allowed networks in the annotation nginx.ingress.kubernetes.io/allowlist-source-range`,
      );
  // The ingress does not see the requests of a TLS connection that it passes through.
  return options.isPassthrough
    ? { ...options, fields: { protocol: "tls", addresses: fields["addresses"] } }
    : options;
}
