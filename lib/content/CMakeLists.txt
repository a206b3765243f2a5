# One source a line, so that two who add one each do not meet.
add_library(p2p_content STATIC
  archive.cc
  bitfield.cc
  blob.cc
  byte_runs.cc
  byte_source.cc
  check_chunks.cc
  checked_record.cc
  chunk_proofs.cc
  exclude_check.cc
  exclude_list.cc
  file_cuts.cc
  group_marks.cc
  invite.cc
  layout.cc
  link.cc
  manifest.cc
  manifest_codec.cc
  name_pattern.cc
  object_list.cc
  object_table.cc
  outline.cc
  part.cc
  partial_chunk.cc
  pasted_link.cc
  path_rules.cc
  private_entries.cc
  repeats.cc
  segments.cc
  small_reads.cc
  unmatched_patterns.cc
  verified_chunks.cc
  zeros.cc
)
target_link_libraries(p2p_content PUBLIC p2p_base p2p_crypto p2p_os PRIVATE lib_utf8proc Threads::Threads)
p2p_compile_alone(manifest_codec.cc part.cc pasted_link.cc)
