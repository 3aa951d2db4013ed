/** Translates the annotations of common ingress controllers into options of `hosts`. */
import type { Ingress } from "kubernetes-types/networking/v1";
import type { Draft } from "../draft.ts";
import { choose, type Field } from "../field.ts";

interface IngressOptions {
  fields: Record<string, Draft>;
  allowsRedirect: boolean;
  forcesRedirect: boolean;
  isPassthrough: boolean;
  stripsPath: boolean;
}

/** Annotations of deployment tools, which no ingress controller reads. */
const toolPattern = /^(kubectl\.kubernetes\.io|(meta\.)?helm\.sh|argocd\.argoproj\.io|muster)\/|^[^/]*$/;
/** Annotations that may protect the backend, or that change which requests it receives. */
const refusedPattern =
  /(?<![a-z])o?auth(?!ors?$)|jwt|rewrite|snippet|middleware|plugins|modsecurity|waf|(deny|black|block|allow|white)-?list|inbound-cidrs|strip-path|^canary$|^(permanent|temporal)-redirect$|tls\.options/;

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
  for (const [key, annotation] of ingress.get("metadata").get("annotations").entries()) {
    const name = key.slice(key.indexOf("/") + 1);
    const value = annotation.value?.trim() ?? "";
    if (toolPattern.test(key) || value === "") continue;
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
      case "allowlist-source-range":
        fields["addresses"] = annotation.with(value.split(",").map((range) => range.trim()));
        break;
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
        if (refusedPattern.test(name) && value !== "false")
          annotation.error(
            "is not supported, and ignoring it could expose or break the backend: remove it, or use hosts in a Muster manifest",
          );
        else if (/^limit-|^allow-http$/.test(name) || value === "internal")
          annotation.warning("is not enforced by Muster's ingress");
        else annotation.note(`Muster's ingress ignores the annotation ${name}`);
    }
  }
  // The ingress does not see the requests of a TLS connection that it passes through.
  return options.isPassthrough
    ? { ...options, fields: { protocol: "tls", addresses: fields["addresses"] } }
    : options;
}
