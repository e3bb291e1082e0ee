// Finds the words with which a message announces an attachment.

import { isInherited } from "../mail/subject.js";

/** All of webmail's languages, whatever the user's: people write in several. */
const PHRASES = [
  "attach(?:ed|ing|ments?)?|enclosed|enclosing",
  "anbei|(?:datei|mail)?anh(?:ang|änge|ängen)|(?:angehängt|beigefügt|beiliegend)(?:e[mnrs]?)?|(?:als|in der) anlage",
  "adjunt(?:[oa]s?|amos|ad[oa]s?|é)|anex[oa]s?",
  "ci[- ]joint(?:e?s?)|pièces? jointes?|(?:fichier|document)s? joints?|(?:je|vous|te) joins|en (?:annexe|pj)",
  "allegat[oaie]|allego|alleghiamo",
  "bijlagen?|bijgevoegde?|bijgaande?",
  "anexad[oa]s?|anexei",
];
/** Japanese has no spaces between words. */
const JAPANESE = "添付";
const MENTION = new RegExp(`(?<![\\p{L}\\p{N}])(?:${PHRASES.join("|")})(?![\\p{L}\\p{N}])|${JAPANESE}`, "iu");
/** The signature's separator, or the heading of a forwarded message. */
const END_OF_OWN_TEXT = /^(?:-- $|-{5,} ?\p{L})/mu;

/**
 * The first such word in what the user wrote. Quotations, the signature, links and an inherited subject do not count.
 * @param {string} subject
 * @param {string} text plain text
 */
export function attachmentMention(subject, text) {
  const own = text.split(END_OF_OWN_TEXT, 1)[0].split("\n").filter((line) => !/^\s*>/.test(line));
  const words = [isInherited(subject) ? "" : subject, ...own].join(" ").normalize().split(/\s+/);
  return MENTION.exec(words.filter((word) => !/:\/\/|@/.test(word)).join(" "))?.[0];
}
