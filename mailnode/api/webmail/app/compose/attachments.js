// The list of a draft's files, with the progress of their uploads.

/** @import { DraftController } from "./controller.js" */
/** @import { Attachment, Upload } from "./types.js" */

import { h } from "../../vendor/preact.js";
import { formatSize } from "../format.js";
import { t } from "../texts/index.js";
import { Icon, IconButton } from "../ui/icon.js";

/**
 * Images within the text are listed only while they are not on the server.
 * @param {{controller: DraftController, attachments: Attachment[], uploads: Record<string, Upload>}} props
 */
export function Attachments({ controller, attachments, uploads }) {
  const isIncomplete = (/** @type {Attachment} */ { blobId }) => !blobId;
  const candidates = attachments.some((each) => each.cid && isIncomplete(each)) ? controller.attachments : attachments;
  const listed = candidates.filter((each) => !each.cid || isIncomplete(each));
  if (listed.length === 0) return null;
  return h("ul", { class: "draft-files", "aria-label": t("compose.attachments") },
    listed.map(({ key, name, size, blobId }) => {
      /** @type {Upload | undefined} */
      const upload = uploads[key];
      const error = upload ? upload.error : blobId ? null : t("compose.fileGone");
      return h("li", { key, class: error ? "draft-file failed" : "draft-file" },
        h(Icon, { name: error ? "warning" : "file" }),
        h("div", { class: "draft-file-text" },
          h("bdi", { class: "truncate", title: name }, name),
          upload && !error
            ? h("progress", { value: upload.progress, "aria-label": t("compose.uploading", { name }) })
            : h("span", { class: error ? "" : "muted", role: error ? "alert" : undefined }, error ?? formatSize(size))),
        upload?.error &&
          h("button", { type: "button", class: "link-button", onClick: () => controller.startUpload(key) },
            t("common.retry")),
        h(IconButton, { icon: "close", label: t("compose.remove", { name }), onClick: () => controller.detach(key) }));
    }));
}
