/** The types that kubectl gives to YAML scalars: YAML 1.1, without timestamps and base 60. */
import type { Scalar } from "yaml";
import { scalarText } from "../../manifest/yaml/documents.ts";

export type TypedScalar = string | number | boolean;

/** A longer scalar is always a string. */
const numberLengthMax = 400;

/** Returns a scalar's value. `.inf` and `.nan` give NaN, which JSON cannot hold. */
export function typedScalar(node: Scalar): TypedScalar {
  const text = scalarText(node);
  const isTyped =
    node.tag === undefined ? node.type === "PLAIN" : /^tag:yaml\.org,2002:(int|float|bool)$/.test(node.tag);
  if (!isTyped || text.length > numberLengthMax) return text;
  if (/^(y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/.test(text)) return true;
  if (/^(n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/.test(text)) return false;
  if (/^([-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN))$/.test(text)) return Number.NaN;
  return numberOf(text) ?? text;
}

function numberOf(text: string): number | undefined {
  if (!/^([-+\d]|\.\d)/.test(text)) return undefined;
  const digits = text.replaceAll("_", "").replace(/^[-+]/, "");
  const integer = digits.replace(/^0(?=[0-7]+$)/, "0o");
  const hasBase = /^0(x[\da-f]+|o[0-7]+|b[01]+)$/i.test(integer) && Number(integer) < 2 ** 64;
  if (!hasBase && !/^(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i.test(digits)) return undefined;
  const value = Number(hasBase ? integer : digits);
  if (!Number.isFinite(value)) return undefined;
  return text.startsWith("-") ? 0 - value : value;
}
