import { copyToClipboard } from './toast.tsx';
import { escapeInvisible } from './words.tsx';

/** A command line to copy. Pass names through `arg`. */
export const CopyableCommand = ({ text }: { text: string }) => (
  <span class="command"><code>{escapeInvisible(text)}</code><button type="button" onClick={() => void copyToClipboard(text)}>Copy</button></span>
);
