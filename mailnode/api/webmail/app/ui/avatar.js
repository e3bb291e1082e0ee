// A circle with a sender's initials, in a colour that follows from the address.

/** @import { EmailAddress } from "../jmap/types.js" */

import { h } from "../../vendor/preact.js";
import { displayName } from "../format.js";

const TINTS = 8;

/** @param {{address: EmailAddress | undefined}} props */
export function Avatar({ address }) {
  const name = address ? displayName(address).split("@")[0] : "";
  const initials = (name.match(/(?<![\p{L}\p{M}])\p{L}/gu) ?? []).slice(0, 2).join("\u200c").toUpperCase();
  const characters = [...(address?.email.toLowerCase() ?? "")];
  const hash = characters.reduce((sum, each) => (sum * 31 + each.charCodeAt(0)) % 997, 0);
  // The initials are drawn by the stylesheet, so that they are not part of the text.
  return h("span", { class: `avatar tint-${hash % TINTS}`, "data-initials": initials || "?", "aria-hidden": true });
}
